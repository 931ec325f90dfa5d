/** The command line. Its output and history last until the page is loaded again or the user changes; neither is stored. */
import { useLayoutEffect, useReducer, useRef, useState } from "preact/hooks";
import { call, isErrorReply, run, useSession } from "../api.ts";
import { NodeSelect, useNodes } from "../ui/node-choice.tsx";
import { Button, Card, Confirm } from "../ui/parts.tsx";
import { ConsoleTerminal } from "./terminal.ts";
import "./command-line.css";

interface Question {
  readonly command: string;
  answer(isConfirmed: boolean): void;
}

/** The terminal outlasts the component, which ends with a change of tabs. */
class KeptTerminal {
  readonly user: string;
  question: Question | undefined = undefined;
  render: () => void = () => undefined;
  readonly terminal = new ConsoleTerminal({
    send: (body, signal) => call("lines", body, signal),
    async readDocs() {
      const [reply] = await run([["COMMAND", "DOCS"]]);
      if (isErrorReply(reply)) throw new Error(reply.error);
      return reply;
    },
    onChange: () => this.render(),
    confirm: (command) =>
      new Promise((resolve) => {
        const answer = (isConfirmed: boolean) => {
          this.question = undefined;
          this.render();
          resolve(isConfirmed);
        };
        this.question = { command, answer };
        this.render();
      }),
  });

  constructor(user: string) {
    this.user = user;
    // `help NAME` tries again, and shows the error.
    this.terminal.loadDocs().then(
      () => this.render(),
      () => undefined,
    );
  }
}

let kept: KeptTerminal | undefined;

function LineInput({
  terminal,
  prompt,
}: {
  readonly terminal: ConsoleTerminal;
  readonly prompt: string;
}) {
  const input = useRef<HTMLInputElement>(null);
  /** How many lines back the history is shown, and what was typed before. */
  const recalled = useRef({ back: 0, draft: "" });
  useLayoutEffect(() => input.current!.focus(), []);
  const [typed, setTyped] = useState("");
  const show = (line: string) => {
    input.current!.value = line;
    setTyped(line);
  };
  const complete = (event: KeyboardEvent) => {
    const line = terminal.completed(input.current!.value);
    // With nothing to add, Tab leaves the field.
    if (line === input.current!.value) return;
    event.preventDefault();
    show(line);
  };
  const recall = (step: number) => {
    const { history } = terminal;
    const field = input.current!;
    const draft = recalled.current.back === 0 ? field.value : recalled.current.draft;
    const back = Math.max(0, Math.min(history.length, recalled.current.back + step));
    recalled.current = { back, draft };
    show(back === 0 ? draft : history.at(-back)!);
  };
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key === "Escape") terminal.stop();
    if (event.key === "Tab" && !event.shiftKey) complete(event);
    if (event.key !== "ArrowUp" && event.key !== "ArrowDown") return;
    event.preventDefault();
    recall(event.key === "ArrowUp" ? 1 : -1);
  };
  const onSubmit = (event: Event) => {
    event.preventDefault();
    const line = input.current!.value.trim();
    if (line === "" || terminal.isBusy) return;
    show("");
    recalled.current.back = 0;
    void terminal.enter(line, prompt);
  };
  return (
    <form class="terminal-input" onSubmit={onSubmit}>
      <span class="mono muted">{prompt}</span>
      <input
        ref={input}
        class="mono"
        aria-label="Command"
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        aria-describedby="terminal-hint"
        onInput={(event) => setTyped(event.currentTarget.value)}
        onKeyDown={onKeyDown}
      />
      {terminal.isBusy && <Button onClick={() => terminal.stop()}>Stop</Button>}
      <Button type="submit" kind="primary" aria-disabled={terminal.isBusy}>
        Run
      </Button>
      <p id="terminal-hint" class="terminal-hint mono muted">
        {terminal.hintOf(typed)}
      </p>
    </form>
  );
}

function Output({ terminal: { entries } }: { readonly terminal: ConsoleTerminal }) {
  const log = useRef<HTMLDivElement>(null);
  const last = entries.at(-1);
  useLayoutEffect(() => {
    log.current!.scrollTop = log.current!.scrollHeight;
  }, [last, last?.reply]);
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it.
    <div ref={log} class="terminal-output" role="log" aria-label="Output" tabIndex={0}>
      {entries.length === 0 && (
        <p class="mono muted">Type a command, such as INFO server, or help.</p>
      )}
      {entries.map(({ id, prompt, line, reply }) => (
        <div key={id} class="terminal-entry">
          <p class="bytes">
            <span class="muted">{prompt}</span> <strong>{line}</strong>
          </p>
          {reply === undefined ? (
            <p class="mono muted">…</p>
          ) : (
            <pre class={reply.isError ? "bytes failed" : "bytes"}>{reply.text}</pre>
          )}
        </div>
      ))}
    </div>
  );
}

export function CommandLinePage() {
  const { user, mode, databases, address } = useSession();
  const [own] = useState(() => {
    if (kept?.user !== user) kept = new KeptTerminal(user);
    return kept;
  });
  const [, render] = useReducer<number, void>((count) => count + 1, 0);
  own.render = render;
  const { terminal, question } = own;
  const chosen =
    useNodes().find(({ id }) => id === terminal.nodeId)?.address ?? terminal.nodeId.slice(0, 8);
  const prompt = terminal.promptOf(chosen || "dkv");
  const choose = (settings: { nodeId: string } | { database: number }) => {
    Object.assign(terminal, settings);
    render();
  };
  const actions = (
    <>
      <NodeSelect
        none="Any, by the keys"
        value={terminal.nodeId}
        onChange={(nodeId) => choose({ nodeId })}
      />
      {databases > 1 && (
        <label class="field inline">
          Database
          <input
            class="terminal-database"
            type="number"
            min={0}
            max={databases - 1}
            value={terminal.database}
            onChange={({ currentTarget }) =>
              choose({
                database: currentTarget.validity.valid
                  ? Number(currentTarget.value)
                  : terminal.database,
              })
            }
          />
        </label>
      )}
      <Button onClick={() => terminal.clear()}>Clear</Button>
    </>
  );
  return (
    <Card class="terminal" title="Commands" actions={actions}>
      <Output terminal={terminal} />
      <LineInput terminal={terminal} prompt={prompt} />
      {question !== undefined && (
        <Confirm
          title={`Run ${question.command}?`}
          action={`Run ${question.command}`}
          onConfirm={() => question.answer(true)}
          onClose={() => question.answer(false)}
        >
          <pre class="bytes">{`${prompt} ${terminal.entries.at(-1)?.line ?? ""}`}</pre>
          <p>
            It may remove data or interrupt clients, and cannot be taken back.
            {mode !== "single" &&
              chosen === "" &&
              ` No node is chosen, so it runs as for a client of ${address}.`}
          </p>
        </Confirm>
      )}
    </Card>
  );
}
