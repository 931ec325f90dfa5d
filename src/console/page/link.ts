/** The page's session with its node: who is logged in, and whether the node answers. The page asks every few seconds. */
import { useEffect, useState } from "preact/hooks";
import type { ConsoleSession } from "../api/answers.ts";
import { CallError, call, callAs, hasLogin, setLogin, usePoll, watchRefusals } from "./api.ts";
import { bytesOfText } from "./bytes.ts";

const ASK_EVERY_MS = 5000;
const ASK_AGAIN_MS = 1000;
/** A node that takes longer for this call counts as silent. */
const ANSWER_MS_MAX = 8000;
const ENDED = "Your session has ended: the user or its password has changed. Log in again.";

interface LinkState {
  readonly session?: ConsoleSession | undefined;
  /** Set while the form is shown: why the last session has ended, or empty. */
  readonly loginReason?: string | undefined;
  /** Why the node serves no calls now. */
  readonly trouble?: string | undefined;
}

export interface ConsoleLink extends LinkState {
  /** Throws CallError. */
  logIn(name: string, password: string): Promise<void>;
  logOut(): void;
}

function troubleOf({ status, message }: CallError): string {
  if (status === 0)
    return "This node does not answer. The page keeps trying; any other node of a cluster has a console, too.";
  if (!message.startsWith("LOADING")) return message;
  return message.includes("stopping")
    ? "This node is stopping. The page continues when it is back."
    : "This node is loading its data. The page continues when it is ready.";
}

export function useLink(): ConsoleLink {
  const [state, setState] = useState<LinkState>({});
  const note = (error: CallError) => {
    if (error.status !== 401) return setState((old) => ({ ...old, trouble: troubleOf(error) }));
    const hadLogin = hasLogin();
    setLogin(undefined);
    setState((old) => ({
      loginReason: old.loginReason ?? (hadLogin || old.session !== undefined ? ENDED : ""),
    }));
  };
  useEffect(() => watchRefusals(note), []);
  const isAtForm = state.loginReason !== undefined;
  const ask = async (signal: AbortSignal) => {
    if (isAtForm) return;
    try {
      const limit = AbortSignal.any([signal, AbortSignal.timeout(ANSWER_MS_MAX)]);
      const session = await call<ConsoleSession>("session", {}, limit);
      // The signal is aborted only a frame after the form has opened.
      const isKept = (old: LinkState) =>
        old.loginReason !== undefined || JSON.stringify(old) === JSON.stringify({ session });
      if (!signal.aborted) setState((old) => (isKept(old) ? old : { session }));
    } catch (error) {
      if (!signal.aborted) note(error instanceof CallError ? error : new CallError(0, ""));
    }
  };
  usePoll(ask, state.trouble === undefined ? ASK_EVERY_MS : ASK_AGAIN_MS, [isAtForm]);
  return {
    ...state,
    async logIn(name, password) {
      const login = bytesOfText(`${name || "default"}:${password}`);
      const session = await callAs<ConsoleSession>(login, "session", {});
      setLogin(login);
      setState({ session });
    },
    logOut() {
      setLogin(undefined);
      setState({ loginReason: "" });
    },
  };
}
