/**
 * The state of the command line: what was typed and answered, and the settings that a connection would have.
 *
 * Each line runs on a new connection. So SELECT is remembered here, and the lines after MULTI wait here until EXEC sends them all.
 */
import { CommandDocs } from "../../../base/text/command-docs.ts";
import type { LinesAnswer } from "../../api/answers.ts";
import { showEscaped } from "../bytes.ts";

const ENTRIES_MAX = 200;
/** Earlier replies are dropped beyond this number of characters. */
const OUTPUT_LENGTH_MAX = 2_000_000;
const HELP = `Type a command as in redis-cli; "…" takes \\n and \\xNN. Up and down recall earlier lines, and Tab completes a name.
  help NAME        describes a command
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
  /** Returns the reply to COMMAND DOCS. Rejects if that is an error. */
  readDocs(): Promise<unknown>;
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
  #docs: CommandDocs | undefined = undefined;

  constructor(host: TerminalHost) {
    this.#host = host;
  }

  get isBusy(): boolean {
    return this.#running !== undefined;
  }

  promptOf(address: string): string {
    return `${address}${this.database === 0 ? "" : `[${this.database}]`}${this.queued ? "(TX)" : ""}>`;
  }

  /** Until this has succeeded, there are no hints and no completions. */
  async loadDocs(): Promise<CommandDocs> {
    this.#docs ??= new CommandDocs(await this.#host.readDocs());
    return this.#docs;
  }

  /** Returns the line with all that the commands which it may become have in common. */
  completed(line: string): string {
    const names = this.#docs?.complete(line) ?? [];
    const [first = line] = names;
    if (names.length === 1) return `${first} `;
    let length = line.length;
    while (length < first.length && first[length] === names.at(-1)![length]) length++;
    return line + first.slice(line.length, length);
  }

  /** Returns the commands that the line may become, or the arguments of its command. */
  hintOf(line: string): string {
    if (line === "" || this.#docs === undefined) return "";
    const names = this.#docs.complete(line);
    return names.length > 1 ? names.join(", ") : (this.#docs.syntax(names[0] ?? line) ?? "");
  }

  /** REQUIRES: not busy. */
  async enter(line: string, prompt: string): Promise<void> {
    const name = /^["']?([^\s"']*)/.exec(line)![1]!.toLowerCase();
    this.history = [...this.history.filter((each) => each !== line), line].slice(-ENTRIES_MAX);
    if (name === "clear") return this.clear();
    const entry: TerminalEntry = { id: this.#nextId++, prompt, line, reply: undefined };
    this.entries = [...this.entries, entry].slice(-ENTRIES_MAX);
    if (name === "help") entry.reply = await this.#help(line.split(/\s+/).slice(1).join(" "));
    else entry.reply = this.#answerHere(name, line) ?? (await this.#run(name, line));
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

  async #help(command: string): Promise<TerminalReply> {
    if (command === "") return said(HELP);
    try {
      const text = (await this.loadDocs()).help(command);
      return said(text || `(error) There is no command ${command}.`, text === "");
    } catch (error) {
      return said(`(error) ${(error as Error).message}`, true);
    }
  }

  #answerHere(name: string, line: string): TerminalReply | undefined {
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
      return said(shown.map(({ text }) => showEscaped(text)).join("\n"), last.isError);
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
