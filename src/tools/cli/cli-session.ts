/**
 * What `cli` does with one line or one-shot command: its own words (slot, help, clear, quit, connect), or a command for
 * the server, whose reply is printed.
 */

import { CommandDocs } from "../../base/text/command-docs.ts";
import { bareReply, hasTextReply, terminalReply } from "../../resp/reply-text.ts";
import type { FollowingClient } from "../client/following-client.ts";
import { listOf } from "../client/reply-value.ts";
import { errorOf, formatAddress } from "../client/resp-client.ts";
import { slotReport } from "../client/slot-report.ts";
import type { ToolEnvironment } from "../environment.ts";
import { ToolError } from "../tool-error.ts";

/** Commands after which the server keeps sending. */
const LISTENING = ["monitor", "subscribe", "psubscribe", "ssubscribe"];
const CLEAR_SCREEN = "\u001b[H\u001b[2J";
const HELP = `  help <command>        what a command does, and its arguments
  slot <key>            the slot of a key, and who serves it
  connect <host> <port> another server
  info [section]        what the server says of itself
  clear, quit
  Tab completes names of commands; everything else goes to the server.`;

export type Outcome = "done" | "failed" | "quit";

export interface CliOptions {
  /** As on a terminal, with kinds and quotes. */
  readonly isFormatted: boolean;
}

export class CliSession {
  readonly #client: FollowingClient;
  readonly #environment: ToolEnvironment;
  readonly #options: CliOptions;
  #docs: CommandDocs | undefined = undefined;

  constructor(client: FollowingClient, environment: ToolEnvironment, options: CliOptions) {
    this.#client = client;
    this.#environment = environment;
    this.#options = options;
  }

  get prompt(): string {
    if (!this.#client.isConnected) return "not connected> ";
    const { address, database } = this.#client;
    return `${formatAddress(address)}${database === 0 ? "" : `[${database}]`}> `;
  }

  /** Runs one command; prints what comes of it. Throws ToolError when the server does not answer. */
  async run(words: readonly Buffer[]): Promise<Outcome> {
    const [name, ...rest] = words.map((word) => word.toString());
    switch (name!.toLowerCase()) {
      case "quit":
      case "exit":
        return "quit";
      case "clear":
        this.#environment.stdout.write(CLEAR_SCREEN);
        return "done";
      case "help":
      case "?":
        return await this.#help(rest.join(" "));
      case "slot":
        return await this.#slot(words);
      case "connect":
        return await this.#connect(rest);
      default:
        await this.#comeBack();
        return await this.#askServer(name!.toLowerCase(), words);
    }
  }

  async #askServer(name: string, words: readonly Buffer[]): Promise<Outcome> {
    if (LISTENING.includes(name)) return await this.#listen(name, words);
    return name === "shutdown" ? await this.#shutDown(words) : await this.#ask(words);
  }

  /** A server that went away is asked again; in redis-cli's words when it is not there yet. */
  async #comeBack(): Promise<void> {
    try {
      await this.#client.reconnect();
    } catch (error) {
      const { cause } = error as Error;
      if (!(error instanceof ToolError && cause instanceof Error)) throw error;
      const isRefused = (cause as NodeJS.ErrnoException).code === "ECONNREFUSED";
      const reason = isRefused ? "Connection refused" : cause.message;
      const address = formatAddress(this.#client.address);
      throw new ToolError(`Could not connect to Redis at ${address}: ${reason}`, { cause: error });
    }
  }

  /** For a line that is being typed: what it may become. */
  async complete(line: string): Promise<string[]> {
    return (await this.#readDocs()).complete(line);
  }

  async #readDocs(): Promise<CommandDocs> {
    this.#docs ??= new CommandDocs(listOf(await this.#client.lookUp(["COMMAND", "DOCS"])));
    return this.#docs;
  }

  #print(text: string | Uint8Array): void {
    const { stdout } = this.#environment;
    stdout.write(typeof text === "string" ? `${text}\n` : Buffer.concat([text, Buffer.from("\n")]));
  }

  async #help(name: string): Promise<Outcome> {
    const text = name === "" ? HELP : (await this.#readDocs()).help(name);
    this.#print(text === "" ? `  there is no command ${name.toUpperCase()}` : text);
    return text === "" ? "failed" : "done";
  }

  async #slot(words: readonly Buffer[]): Promise<Outcome> {
    if (words.length !== 2) throw new ToolError("slot needs one key", { hint: "slot user:1000" });
    this.#print(await slotReport(this.#client, words[1]!));
    return "done";
  }

  async #connect([host, port]: readonly string[]): Promise<Outcome> {
    if (host === undefined || !/^\d{1,5}$/.test(port ?? ""))
      throw new ToolError("connect needs host and port", { hint: "connect 127.0.0.1 7001" });
    await this.#client.connect({ host, port: Number(port) });
    this.#docs = undefined;
    return "done";
  }

  async #ask(words: readonly Buffer[]): Promise<Outcome> {
    const { stderr } = this.#environment;
    const reply = await this.#client.request(words, ({ slot, address }) => {
      if (this.#options.isFormatted)
        stderr.write(`-> Redirected to slot [${slot}] located at ${formatAddress(address)}\n`);
    });
    this.#show(reply, words);
    return errorOf(reply) === undefined ? "done" : "failed";
  }

  /** A server that ends says so by closing the connection. */
  async #shutDown(words: readonly Buffer[]): Promise<Outcome> {
    const { connection } = this.#client;
    try {
      return await this.#ask(words);
    } catch (error) {
      if (!connection.isClosed) throw error;
      return "done";
    }
  }

  #show(reply: Buffer, words: readonly Buffer[]): void {
    const isText = hasTextReply(words);
    this.#print(this.#options.isFormatted ? terminalReply(reply, isText) : bareReply(reply));
  }

  /** Shows messages, or the commands of other clients, until Ctrl-C. */
  async #listen(name: string, words: readonly Buffer[]): Promise<Outcome> {
    const reply = await this.#client.request(words);
    const { connection } = this.#client;
    this.#show(reply, words);
    if (errorOf(reply) !== undefined) return "failed";
    if (reply.toString() === "+QUEUED\r\n") return "done";
    const interrupted = Promise.withResolvers<void>();
    const cancel = this.#environment.onInterrupt(() => interrupted.resolve());
    try {
      await Promise.race([
        connection.stream((line) =>
          name === "monitor" ? this.#print(bareReply(line)) : this.#show(line, words),
        ),
        interrupted.promise,
      ]);
    } finally {
      cancel();
      // Nothing else can be asked there any more.
      connection.close();
    }
    await this.#client.connect(connection.address);
    return "done";
  }
}
