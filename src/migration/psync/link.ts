/**
 * One connection to a Redis or Valkey as its replica.
 *
 *   replica   PING, AUTH, REPLCONF …, PSYNC <id> <offset + 1>
 *   source    +CONTINUE [<new id>]             commands …
 *         or  +FULLRESYNC <id> <offset>        $<length> RDB                       commands …
 *                                          or  $EOF:<40 bytes> RDB <the 40 bytes>  commands, after the first ACK
 *
 * Bare newlines may come before each of the source's lines, while it prepares the RDB.
 */
import type { Clock } from "../../base/clock.ts";
import { encodeWords } from "../../resp/request-encoder.ts";
import {
  authWords,
  type ByteConnection,
  type DialedServer,
  dial,
  withoutArguments,
} from "./byte-connection.ts";

export interface SourceLinkOptions {
  readonly clock: Clock;
  /** Shown in the source's INFO. 0: none. */
  readonly listeningPort: number;
  /** Asks for no commands after the RDB. */
  readonly isCopyOnly?: boolean;
  /** The link ends when the source has been silent for so long. It sends PING every 10 s. */
  readonly silenceMsMax?: number;
  /** Called when bytes have arrived. */
  onInput?(): void;
}

export interface StreamPosition {
  readonly id: string;
  /** The bytes up to here have been received. */
  readonly offset: number;
}

/** The source has answered an error. */
export class SourceRefusal extends Error {
  override readonly name = "SourceRefusal";
  readonly command: string;
  readonly reply: string;

  constructor(command: string, error: string) {
    const reply = withoutArguments(error);
    super(`the source has refused ${command}: ${reply}`);
    this.command = command;
    this.reply = reply;
  }
}

const SILENCE_MS_MAX = 60_000;
const LINE_BYTES_MAX = 4096;
const END_MARK_BYTES = 40;
const LF = 0x0a;
const NO_BYTES = Buffer.alloc(0);
/** Without it Valkey 9 writes an older format, and breaks off at the first hash field that expires. */
const VALKEY_VERSION = "9.0.0";

export class SourceLink {
  readonly #connection: ByteConnection;
  readonly #options: SourceLinkOptions;
  /** Bytes that have arrived and were not taken yet. */
  #rest: Buffer = NO_BYTES;
  #endReason = "the source has closed the connection";
  #isAckUnderWay = false;

  private constructor(connection: ByteConnection, options: SourceLinkOptions) {
    this.#connection = connection;
    this.#options = options;
  }

  static async dial(source: DialedServer, options: SourceLinkOptions): Promise<SourceLink> {
    return new SourceLink(await dial(source, options.clock), options);
  }

  /** Says all that comes before PSYNC. Throws SourceRefusal. */
  async greet(source: DialedServer): Promise<void> {
    const { listeningPort, isCopyOnly } = this.#options;
    const pong = await this.#ask("PING");
    if (!/^(\+|-NOAUTH|-NOPERM|-ERR operation not permitted)/.test(pong))
      throw new SourceRefusal("PING", pong.replace(/^-/, ""));
    const auth = authWords(source);
    const answer = auth.length === 0 ? "+" : await this.#ask(...auth);
    if (answer.startsWith("-")) throw new SourceRefusal("AUTH", answer.slice(1));
    // A source that does not know one of these works without it.
    if (listeningPort !== 0) await this.#ask("REPLCONF", "listening-port", `${listeningPort}`);
    await this.#ask("REPLCONF", "capa", "eof", "capa", "psync2");
    await this.#ask("REPLCONF", "version", VALKEY_VERSION);
    if (isCopyOnly === true) await this.#ask("REPLCONF", "rdb-only", "1");
  }

  /** Asks for the stream after `from`. Returns where the commands begin, and whether an RDB comes first. Throws SourceRefusal. */
  async psync(from: StreamPosition | undefined): Promise<StreamPosition & { isFull: boolean }> {
    const reply = await this.#ask("PSYNC", from?.id ?? "?", from ? `${from.offset + 1}` : "-1");
    const full = /^\+FULLRESYNC ([0-9a-f]{40}) (\d{1,16})$/.exec(reply);
    if (full !== null) return { id: full[1]!, offset: Number(full[2]), isFull: true };
    const partial = /^\+CONTINUE(?: ([0-9a-f]{40}))?$/.exec(reply);
    if (partial !== null && from !== undefined)
      return { id: partial[1] ?? from.id, offset: from.offset, isFull: false };
    throw new SourceRefusal("PSYNC", reply.replace(/^-/, ""));
  }

  /** Passes the RDB to `write`, piece by piece. `begin` gets its length first, or −1 if the source does not tell it. */
  async receiveCopy(
    begin: (bytes: number) => void,
    write: (bytes: Buffer) => Promise<void>,
  ): Promise<void> {
    const line = await this.#readLine();
    if (/^\$\d{1,16}$/.test(line)) {
      begin(Number(line.slice(1)));
      for (let left = Number(line.slice(1)); left > 0;) {
        const chunk = await this.read();
        this.#rest = chunk.subarray(left);
        await write(chunk.subarray(0, left));
        left -= chunk.length;
      }
    } else if (line.startsWith("$EOF:") && line.length === 5 + END_MARK_BYTES) {
      begin(-1);
      await this.#receiveUntil(Buffer.from(line.slice(5), "latin1"), write);
    } else {
      throw new SourceRefusal("the copy", line.replace(/^-/, ""));
    }
  }

  /** Returns the next bytes. Throws when the link has ended. */
  async read(): Promise<Buffer> {
    const rest = this.#rest;
    this.#rest = NO_BYTES;
    if (rest.length > 0) return rest;
    const { clock, silenceMsMax = SILENCE_MS_MAX, onInput } = this.#options;
    const timer = clock.after(silenceMsMax, () => {
      this.#endReason = `the source has been silent for ${silenceMsMax / 1000} s`;
      this.close();
    });
    const chunk = await this.#connection.read();
    timer.cancel();
    if (chunk === undefined) throw new Error(this.#endReason);
    onInput?.();
    return chunk;
  }

  /** Does nothing while the source does not take the acknowledgement before. */
  acknowledge(offset: number): void {
    if (this.#isAckUnderWay) return;
    this.#isAckUnderWay = true;
    void this.#connection.send(encodeWords("REPLCONF", "ACK", `${offset}`)).then(() => {
      this.#isAckUnderWay = false;
    });
  }

  close(): void {
    this.#connection.close();
  }

  async #receiveUntil(mark: Buffer, write: (bytes: Buffer) => Promise<void>): Promise<void> {
    // The last bytes are held back, since they may be the beginning of the mark.
    for (let held: Buffer = NO_BYTES; ;) {
      const bytes = Buffer.concat([held, await this.read()]);
      const end = bytes.indexOf(mark);
      if (end >= 0) {
        this.#rest = bytes.subarray(end + mark.length);
        return write(bytes.subarray(0, end));
      }
      const certain = Math.max(0, bytes.length - mark.length);
      held = bytes.subarray(certain);
      await write(bytes.subarray(0, certain));
    }
  }

  async #ask(...words: readonly string[]): Promise<string> {
    await this.#connection.send(encodeWords(...words));
    return this.#readLine();
  }

  /** Returns the next line that is not empty. */
  async #readLine(): Promise<string> {
    for (let line = ""; line.length <= LINE_BYTES_MAX;) {
      const chunk = await this.read();
      const end = chunk.indexOf(LF);
      line += chunk.toString("latin1", 0, end < 0 ? chunk.length : end);
      if (end < 0) continue;
      this.#rest = chunk.subarray(end + 1);
      line = line.replace(/\r$/, "");
      if (line !== "") return line.slice(0, LINE_BYTES_MAX);
    }
    throw new Error("the source does not speak the Redis protocol");
  }
}
