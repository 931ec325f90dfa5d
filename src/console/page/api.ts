/**
 * Calls to the node that has served the page (src/console). Each carries the login, which the tab keeps until it is closed.
 * The outcomes of all calls make up the state of the link, which app.tsx shows.
 */
import { createContext } from "preact";
import { useCallback, useContext, useEffect, useRef, useState } from "preact/hooks";
import type { ConsoleCommands, ConsoleReply, ConsoleSession, RunOptions } from "../api/answers.ts";
import { readStored, writeStored } from "./stored.ts";

/** Longer than any call takes at a node. */
const CALL_MS_MAX = 45_000;
const NO_ANSWER = "This node does not answer.";

export class CallError extends Error {
  override readonly name = "CallError";
  /** HTTP's status; 0 if no answer came. */
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** Name and password as HTTP's Basic has them: `name:password`, one character per byte. */
let login = readStored("tab", "login");
let onRefusal: (error: CallError) => void = () => undefined;

export function setLogin(given: string | undefined): void {
  login = given;
  writeStored("tab", "login", given);
}

export const hasLogin = (): boolean => login !== undefined;

/** `listener` is called when a call gets no answer, or is refused for its login or the node's state. */
export function watchRefusals(listener: (error: CallError) => void): void {
  onRefusal = listener;
}

function headersOf(given: string | undefined): Record<string, string> {
  const common = { "content-type": "application/json", "x-dkv-console": "any" };
  if (given === undefined) return common;
  const name = given.slice(0, given.indexOf(":"));
  return {
    ...common,
    "x-dkv-console": `user=${btoa(name)}`,
    authorization: `Basic ${btoa(given)}`,
  };
}

/** Makes a call with the given login, and tells no listener. Throws CallError, or the reason of `signal`. */
export async function callAs<T>(
  given: string | undefined,
  name: string,
  body: unknown,
  signal?: AbortSignal,
): Promise<T> {
  const timeout = AbortSignal.timeout(CALL_MS_MAX);
  try {
    const response = await fetch(`api/${name}`, {
      method: "POST",
      headers: headersOf(given),
      body: JSON.stringify(body),
      signal: signal === undefined ? timeout : AbortSignal.any([signal, timeout]),
    });
    if (response.ok) return (await response.json()) as T;
    // An answer of another type is a proxy's.
    const isOfNode = response.headers.get("content-type")?.startsWith("text/plain") === true;
    const text = isOfNode ? (await response.text()).trim() : "";
    if (text !== "") throw new CallError(response.status, text);
    if (response.status > 500) throw new CallError(0, NO_ANSWER);
    throw new CallError(
      response.status,
      `A proxy has answered with the status ${response.status}.`,
    );
  } catch (error) {
    throw error instanceof CallError || signal?.aborted ? error : new CallError(0, NO_ANSWER);
  }
}

/** Calls a route of src/console/api/routes.ts. Throws CallError, or the reason of `signal`. */
export async function call<T>(name: string, body: unknown = {}, signal?: AbortSignal): Promise<T> {
  const used = login;
  try {
    return await callAs<T>(used, name, body, signal);
  } catch (error) {
    const isOfLink = error instanceof CallError && [0, 401, 503].includes(error.status);
    if (isOfLink && used === login) onRefusal(error);
    throw error;
  }
}

/** Returns one reply for each command. An error of a command is a reply, too. */
export function run(
  commands: ConsoleCommands,
  { signal, ...options }: RunOptions & { readonly signal?: AbortSignal | undefined } = {},
): Promise<ConsoleReply[]> {
  return call("run", { commands, ...options }, signal);
}

export function isErrorReply(reply: ConsoleReply | undefined): reply is { error: string } {
  return typeof reply === "object" && reply !== null && "error" in reply;
}

export const messageOf = (error: unknown): string =>
  error instanceof Error ? error.message : String(error);

export interface Polled<T> {
  /** The last value that was loaded. It stays when a later load fails. */
  readonly value: T | undefined;
  /** The message of the last load, if that has failed. */
  readonly error: string | undefined;
  /** Age of `value` at this rendering. */
  readonly ageMs: number;
  reload(): void;
}

/**
 * Calls `load` now, and again `everyMs` after each outcome while the tab is visible; only once if that is infinite.
 * A change of `inputs` drops the value, and starts again.
 */
export function usePoll<T>(
  load: (signal: AbortSignal) => Promise<T>,
  everyMs: number,
  inputs: readonly unknown[] = [],
): Polled<T> {
  const key = JSON.stringify(inputs);
  const [state, setState] = useState<{ key: string; value?: T; error?: string; atMs?: number }>({
    key,
  });
  const [round, setRound] = useState(0);
  const latest = useRef(load);
  latest.current = load;
  useEffect(() => {
    const stop = new AbortController();
    const { signal } = stop;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const poll = async () => {
      try {
        const value = await latest.current(signal);
        if (!signal.aborted) setState({ key, value, atMs: performance.now() });
      } catch (error) {
        if (!signal.aborted)
          setState((old) => ({ ...(old.key === key && old), key, error: messageOf(error) }));
      }
      if (!signal.aborted && Number.isFinite(everyMs)) timer = setTimeout(whenVisible, everyMs);
    };
    const whenVisible = (): void => {
      if (!document.hidden) void poll();
      else document.addEventListener("visibilitychange", whenVisible, { once: true, signal });
    };
    void poll();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [key, everyMs, round]);
  const reload = useCallback(() => setRound((count) => count + 1), []);
  const { value, error, atMs } = state.key === key ? state : ({} as typeof state);
  return { value, error, ageMs: atMs === undefined ? 0 : performance.now() - atMs, reload };
}

export const SessionContext = createContext<ConsoleSession | undefined>(undefined);

/** REQUIRES: the component is part of a page. `user` has one character per byte. */
export const useSession = (): ConsoleSession => useContext(SessionContext)!;
