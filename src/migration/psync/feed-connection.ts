/** Speaks FEED on one connection: sends a batch as a transaction that ends with its mark, and reads what became of it. */
import { ReplyScanner } from "../../resp/reply-splitter.ts";
import { encodeWords } from "../../resp/request-encoder.ts";
import type { CommandBatch } from "./batch.ts";
import type { ByteConnection } from "./byte-connection.ts";
import { EncodedCommand } from "./encoded-command.ts";

/** An error reply. `index` is that of the batch's command that got it; beyond the batch if it is none of them. */
export class FeedRefusal extends Error {
  override readonly name = "FeedRefusal";
  readonly index: number;

  constructor(reply: string, index = -1) {
    super(reply);
    this.index = index;
  }
}

/** An error that has not taken its batch back. `sample` counts within TS.MADD, and is 0 otherwise. */
export interface ToleratedError {
  readonly index: number;
  readonly sample: number;
  readonly reply: string;
}

interface BatchMarks {
  readonly source: string;
  readonly from: string;
  readonly to: string;
}

const MULTI = encodeWords("MULTI");
const EXEC = encodeWords("EXEC");
const MINUS = 0x2d;
const STAR = 0x2a;
const LF = 0x0a;
/** MULTI and SELECT come before a batch's commands, FEED MARK and EXEC after them. */
const HEAD_COMMANDS = 2;
const TAIL_COMMANDS = 2;

/** The connection may free what it is sent, so this never shares memory. */
function joined(parts: readonly Buffer[]): Buffer {
  const bytes = Buffer.allocUnsafeSlow(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) at += part.copy(bytes, at);
  return bytes;
}

/** `reply` is an error, or that of TS.MADD. */
function errorsIn(reply: string, index: number): ToleratedError[] {
  if (!reply.includes("-")) return [];
  const lines = reply.split("\r\n").slice(reply.startsWith("*") ? 1 : 0);
  return lines.flatMap((line, sample) =>
    line.startsWith("-") ? [{ index, sample, reply: line.slice(1) }] : [],
  );
}

export class FeedConnection {
  readonly #connection: ByteConnection;
  readonly #scanner = new ReplyScanner();
  #chunk: Buffer = Buffer.alloc(0);
  #at = 0;
  readonly #words = new EncodedCommand();

  constructor(connection: ByteConnection) {
    this.#connection = connection;
  }

  /** Returns the text of a simple or bulk reply. Throws FeedRefusal, or an Error if the connection ends. */
  async ask(...words: readonly string[]): Promise<string> {
    await this.#connection.send(joined([encodeWords(...words)]));
    const reply = await this.#readReply();
    if (reply.startsWith("-")) throw new FeedRefusal(reply.slice(1));
    return reply.startsWith("$") ? reply.slice(reply.indexOf("\n") + 1) : reply.slice(1);
  }

  send(batch: CommandBatch, database: number, marks: BatchMarks): Promise<boolean> {
    const select = encodeWords("SELECT", `${database}`);
    const mark = encodeWords("FEED", "MARK", marks.source, marks.from, marks.to);
    return this.#connection.send(joined([MULTI, select, batch.bytes, mark, EXEC]));
  }

  /** Resolves when there are bytes of a reply. Throws if the connection ends. */
  async readable(): Promise<void> {
    while (this.#at === this.#chunk.length) {
      const chunk = await this.#connection.read();
      if (chunk === undefined) throw new Error("the connection to the primary has ended");
      this.#chunk = chunk;
      this.#at = 0;
    }
  }

  /** Reads the replies to a batch. Throws FeedRefusal at the first error. Only with `isLenient` does it look into that of EXEC. */
  async readOutcome(batch: CommandBatch, isLenient: boolean): Promise<ToleratedError[]> {
    const replyCount = HEAD_COMMANDS + batch.count + TAIL_COMMANDS;
    for (let reply = 0; reply < replyCount; reply++) {
      if (this.#at === this.#chunk.length) await this.readable();
      if (this.#chunk[this.#at] === MINUS) throw await this.#readRefusal(reply - HEAD_COMMANDS);
      if (isLenient && reply === replyCount - 1) return await this.#readErrors(batch);
      while (!this.#scan()) await this.readable();
    }
    return [];
  }

  /** Reads the array of EXEC, which also has the replies of SELECT and FEED MARK. */
  async #readErrors(batch: CommandBatch): Promise<ToleratedError[]> {
    const errors: ToleratedError[][] = [];
    while (this.#chunk[this.#at++] !== LF) await this.readable();
    for (let index = -1; index <= batch.count; index++) {
      if (this.#at === this.#chunk.length) await this.readable();
      const marker = this.#chunk[this.#at];
      const hasSamples =
        marker === STAR && this.#words.read(batch.bytes, batch.startOf(index), 1).is(0, "ts.madd");
      if (hasSamples || marker === MINUS) errors.push(errorsIn(await this.#readReply(), index));
      else while (!this.#scan()) await this.readable();
    }
    return errors.flat();
  }

  close(): void {
    this.#connection.close();
  }

  async #readRefusal(index: number): Promise<FeedRefusal> {
    const reply = (await this.#readReply()).slice(1);
    const within = /^FEEDERROR (\d+) (.*)$/s.exec(reply);
    // The transaction's first command is the SELECT.
    if (within !== null) return new FeedRefusal(within[2]!, Number(within[1]) - 1);
    return new FeedRefusal(reply, index);
  }

  /** Returns a reply without its last line end. */
  async #readReply(): Promise<string> {
    const parts: Buffer[] = [];
    for (let isWhole = false; !isWhole;) {
      await this.readable();
      const start = this.#at;
      isWhole = this.#scan();
      parts.push(this.#chunk.subarray(start, this.#at));
    }
    return Buffer.concat(parts).toString().slice(0, -2);
  }

  /** Returns true if the current reply has ended within the chunk. */
  #scan(): boolean {
    const end = this.#scanner.scan(this.#chunk, this.#at, this.#chunk.length);
    this.#at = end < 0 ? this.#chunk.length : end;
    return end >= 0;
  }
}
