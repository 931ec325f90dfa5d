/** A connection that many tasks share: what they ask within one turn of the event loop is sent as one pipeline. */
import type { Clock } from "../../base/clock.ts";
import { encodeLatin1 } from "../../resp/request-encoder.ts";
import { decodeBytes, type ReplyValue } from "../client/reply-value.ts";
import { formatAddress, type RespClient } from "../client/resp-client.ts";
import { ToolError } from "../tool-error.ts";

/** The words of a command, as latin1. */
export type ByteWords = readonly string[];

export const SILENCE_MS_MAX = 120_000;

/** The errors of a node that cannot serve now. Nothing was done. */
export const PASSING = /^(TRYAGAIN|LOADING|CLUSTERDOWN|BUSY|MASTERDOWN|MOVED|ASK) /;

/** A node is lost or does not serve. New connections may work later. */
export class ServerAway extends ToolError {}

interface Question {
  readonly count: number;
  /** Its replies begin with that of a SELECT. */
  readonly isSelecting: boolean;
  resolve(replies: ReplyValue[]): void;
  reject(error: unknown): void;
}

export class NodeLink {
  /** Host and port. */
  readonly name: string;
  readonly client: RespClient;
  readonly #clock: Clock;
  #database = 0;
  #questions: Question[] = [];
  #requests = "";

  /** REQUIRES: `client` is in database 0. */
  constructor(client: RespClient, clock: Clock) {
    this.name = formatAddress(client.address);
    this.client = client;
    this.#clock = clock;
  }

  /**
   * Returns the replies of `commands`, which are sent without others between them. They run in `database`, which has to exist,
   * or in any if that is undefined. Throws ToolError if the connection is lost.
   */
  ask(commands: readonly ByteWords[], database = this.#database): Promise<ReplyValue[]> {
    const isSelecting = database !== this.#database;
    if (isSelecting) this.#requests += encodeLatin1(["SELECT", `${database}`]);
    this.#database = database;
    for (const words of commands) this.#requests += encodeLatin1(words);
    if (this.#questions.length === 0) this.#clock.immediate(() => void this.#send());
    const count = commands.length + (isSelecting ? 1 : 0);
    return new Promise((resolve, reject) => {
      this.#questions.push({ count, isSelecting, resolve, reject });
    });
  }

  async askOne(...words: ByteWords): Promise<ReplyValue> {
    return (await this.ask([words]))[0]!;
  }

  /** Returns the error for a reply that the tool cannot work with. */
  failure(words: ByteWords, { message }: Error): ToolError {
    const problem = `${this.name} answers ${words[0]} with: ${message}`;
    if (PASSING.test(message)) return new ServerAway(problem);
    if (message.startsWith("NOPERM"))
      return new ToolError(problem, { hint: "Allow it to this user, or name another user." });
    if (!message.startsWith("NOAUTH")) return new ToolError(problem);
    return new ToolError(problem, { hint: "Give the password as --help describes." });
  }

  async #send(): Promise<void> {
    const questions = this.#questions;
    const requests = Buffer.from(this.#requests, "latin1");
    this.#questions = [];
    this.#requests = "";
    const count = questions.reduce((sum, each) => sum + each.count, 0);
    let silence: ToolError | undefined;
    const timer = this.#clock.after(SILENCE_MS_MAX, () => {
      silence = new ServerAway(`${this.name} has not answered for ${SILENCE_MS_MAX / 1000} s`);
      this.client.close();
    });
    try {
      const replies = await this.client.pipeline(requests, count);
      let at = 0;
      for (const question of questions) {
        const own: ReplyValue[] = [];
        for (const end = at + question.count; at < end; at++) own.push(decodeBytes(replies[at]!));
        const selected = question.isSelecting ? own.shift() : undefined;
        if (selected instanceof Error) throw this.failure(["SELECT"], selected);
        question.resolve(own);
      }
    } catch (cause) {
      // The selected database is not known any more.
      this.client.close();
      const error = silence ?? new ServerAway((cause as Error).message, { cause });
      for (const question of questions) question.reject(error);
    } finally {
      timer.cancel();
    }
  }
}
