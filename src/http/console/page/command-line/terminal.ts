/**
 * The state of the command line: what was typed and answered, and the settings that a connection would have.
 *
 * Each line runs on a new connection. So SELECT is remembered here, and the lines after MULTI wait here until EXEC sends them all.
 */
import type { LinesAnswer } from "../../api/answers.ts";

const ENTRIES_MAX = 200;
/** Earlier replies are dropped beyond this number of characters. */
const OUTPUT_LENGTH_MAX = 2_000_000;
const HELP = `Type a command as in redis-cli; "…" takes \\n and \\xNN. Up and down recall earlier lines.
  SELECT n         changes the database
  MULTI … EXEC     the lines wait in this page, and EXEC sends them together
  clear            empties the output
Subscriptions, MONITOR and WATCH need a connection that stays open: use dkv cli.`;
const NO_WATCH = "(error) ERR WATCH needs a connection that stays open: use dkv cli";

export interface TerminalReply {
  readonly text: string;
  readonly isError: boolean;
}

export interface TerminalEntry {
  readonly id: number;
  readonly prompt: string;
  readonly line: string;
  /** Undefined while the line runs. */
  reply: TerminalReply | undefined;
}

export interface TerminalHost {
  send(
    body: { lines: string[]; nodeId?: string; database: number; isConfirmed: boolean },
    signal: AbortSignal,
  ): Promise<LinesAnswer>;
  /** Asks the user whether the command is to run. */
  confirm(command: string): Promise<boolean>;
  onChange(): void;
}

const said = (text: string, isError = false): TerminalReply => ({ text, isError });

export class ConsoleTerminal {
  entries: TerminalEntry[] = [];
  /** The lines that were typed, the oldest first. */
  history: string[] = [];
  /** Empty if commands go by their keys. */
  nodeId = "";
  database = 0;
  /** MULTI and the lines after it. */
  queued: string[] | undefined = undefined;
  readonly #host: TerminalHost;
  #running: AbortController | undefined = undefined;
  #nextId = 0;

  constructor(host: TerminalHost) {
    this.#host = host;
  }

  get isBusy(): boolean {
    return this.#running !== undefined;
  }

  promptOf(address: string): string {
    return `${address}${this.database === 0 ? "" : `[${this.database}]`}${this.queued ? "(TX)" : ""}>`;
  }

  /** REQUIRES: not busy. */
  async enter(line: string, prompt: string): Promise<void> {
    const name = /^["']?([^\s"']*)/.exec(line)![1]!.toLowerCase();
    this.history = [...this.history.filter((each) => each !== line), line].slice(-ENTRIES_MAX);
    if (name === "clear") return this.clear();
    const entry: TerminalEntry = { id: this.#nextId++, prompt, line, reply: undefined };
    this.entries = [...this.entries, entry].slice(-ENTRIES_MAX);
    entry.reply = this.#answerHere(name, line) ?? (await this.#run(name, line));
    let length = 0;
    const dropped = this.entries.findLastIndex(({ reply }) => {
      length += reply?.text.length ?? 0;
      return length > OUTPUT_LENGTH_MAX && reply !== entry.reply;
    });
    this.entries = this.entries.slice(dropped + 1);
    this.#host.onChange();
  }

  clear(): void {
    this.entries = [];
    this.#host.onChange();
  }

  /** Ends the connection of the line that runs. */
  stop(): void {
    this.#running?.abort();
  }

  #answerHere(name: string, line: string): TerminalReply | undefined {
    if (name === "help") return said(HELP);
    if (name === "watch") return said(NO_WATCH, true);
    if (this.queued === undefined || name === "exec") return undefined;
    if (name === "multi") return said("(error) ERR MULTI calls can not be nested", true);
    if (name === "discard") this.queued = undefined;
    else this.queued.push(line);
    return said(name === "discard" ? "OK" : "QUEUED");
  }

  async #run(name: string, line: string): Promise<TerminalReply> {
    const lines = [...(this.queued ?? []), line];
    const selected = name === "select" ? Number(/\d+/.exec(line)?.[0]) : undefined;
    // SELECT is only checked, which this node can do.
    const isAtNode = this.nodeId !== "" && selected === undefined;
    const body = { lines, database: this.database, ...(isAtNode && { nodeId: this.nodeId }) };
    this.#running = new AbortController();
    const { signal } = this.#running;
    this.queued = undefined;
    this.#host.onChange();
    try {
      let answer = await this.#host.send({ ...body, isConfirmed: false }, signal);
      if ("drastic" in answer && (await this.#host.confirm(answer.drastic)))
        answer = await this.#host.send({ ...body, isConfirmed: true }, signal);
      if ("drastic" in answer) return said("(not run)");
      const last = answer.replies.at(-1)!;
      if (selected !== undefined && !last.isError) this.database = selected;
      // MULTI is sent by itself, too: if the user may not run it, the lines after it would run one by one.
      if (name === "multi" && !last.isError) this.queued = [line];
      // The errors of queued lines say why EXEC has failed.
      const shown = answer.replies.filter((reply) => reply.isError || reply === last);
      return said(shown.map(({ text }) => text).join("\n"), last.isError);
    } catch (error) {
      if (signal.aborted) return said("(stopped; the command may have run)");
      const isUnanswered = (error as { status?: number }).status === 0;
      return said(
        `(error) ${(error as Error).message}${isUnanswered ? " The command may have run." : ""}`,
        true,
      );
    } finally {
      this.#running = undefined;
    }
  }
}
