/**
 * Cuts a replication stream or an AOF into batches of whole commands and whole transactions.
 *
 *   buffer   │ given out │ whole, waiting │ open MULTI │ gap │ not yet read │ room │
 *                        #start                        #write #read         #end
 *
 * Commands stay where they were read. Only after a MULTI, an EXEC or a PING are the following ones moved up, over the gap.
 *
 * A command that may be a long job is a batch by itself: a job takes turns with other clients only if its unit has not written.
 * A transaction beyond `transactionBytesMax` is divided. A stream may therefore resume within one, and its EXEC is passed over.
 *
 * Hot: next() allocates for each batch, and nothing for each command.
 */
import { copyBytes } from "../../base/bytes/bytes.ts";
import { BatchRows, CommandBatch } from "./batch.ts";
import { EncodedCommand, NameTable } from "./encoded-command.ts";

export interface CutterOptions {
  /** The offset of the first byte, and the database that is selected there. */
  readonly offset: number;
  readonly database: number;
  /** A longer command is an error. It is held in memory whole. */
  readonly commandBytesMax?: () => number;
  readonly transactionBytesMax?: number;
  warn?(text: string): void;
}

/** The stream has bytes that are no command, or a command that is too long. */
export class CommandStreamError extends Error {
  override readonly name = "CommandStreamError";
  readonly offset: number;

  constructor(problem: string, offset: number) {
    super(`${problem} at offset ${offset}`);
    this.offset = offset;
  }
}

/** A batch ends when it has reached one of these. The words bound its records: a member of a sorted set costs about 1 KiB. */
const BATCH_BYTES = 120 * 1024;
const BATCH_COMMANDS = 1024;
const BATCH_WORDS = 4096;
const LARGE_BYTES = 48 * 1024;
const BUFFER_BYTES = 512 * 1024;
const ROOM_BYTES_MIN = 16 * 1024;
const TRANSACTION_BYTES_MAX = 16 * 1024 * 1024;
const COMMAND_BYTES_MAX = 2 ** 31 - 2 ** 26;
/** A shorter RESTORE is no job. */
const RESTORE_BYTES_MAX = 8 * 1024;
const DIGITS_MAX = 10;

const CR = 0x0d;
const LF = 0x0a;
const HASH = 0x23;
const DOLLAR = 0x24;
const ASTERISK = 0x2a;
const ZERO = 0x30;
const INCOMPLETE = -1;

type Kind =
  | "multi"
  | "exec"
  | "select"
  | "ping"
  | "replconf"
  | "job"
  | "pop"
  | "restore"
  | "set"
  | "relative"
  | "index"
  | "script";

const NAMES: Record<Kind, string> = {
  multi: "multi",
  exec: "exec",
  select: "select",
  ping: "ping",
  replconf: "replconf",
  job: `sunionstore sinterstore sdiffstore zunionstore zinterstore zdiffstore zrangestore sort
    copy rename renamenx move linsert lrem ltrim zremrangebyscore zremrangebyrank zremrangebylex
    lmpop zmpop flushall flushdb swapdb function`,
  pop: "lpop rpop spop zpopmin zpopmax",
  restore: "restore restore-asking",
  set: "set",
  relative: "expire pexpire setex psetex",
  index: `_ft.create _ft._createifnx _ft.alter _ft._alterifnx _ft.dropindex _ft._dropindexifx
    _ft.aliasadd _ft._aliasaddifnx _ft.aliasdel _ft._aliasdelifx _ft.aliasupdate`,
  script: "eval evalsha",
};

const KINDS = new NameTable(
  Object.entries(NAMES).flatMap(([kind, names]) =>
    names.split(/\s+/).map((name) => [name, kind as Kind] as const),
  ),
);

const RELATIVE_TIMES =
  "the source sends times to live, not moments: such keys expire later here, by as much as dkv is behind. Redis 7 sends moments";
const SCRIPTS =
  "the source sends scripts, not their effects: a script that reads the time or an expiry may write something else here. Redis 5 and later send effects, unless lua-replicate-commands is no";

export class CommandCutter {
  readonly #options: CutterOptions;
  readonly #readLimit: () => number;
  /** As of the last fill(): the limit follows maxmemory. */
  #commandBytesMax = 0;
  readonly #transactionBytesMax: number;
  readonly #rows = new BatchRows();
  readonly #words = new EncodedCommand();
  readonly #warned = new Set<string>();
  #bytes: Buffer = Buffer.alloc(0);
  #start = 0;
  #write = 0;
  #read = 0;
  #end = 0;
  /** The stream's offset and selected database at #read. */
  #readOffset: number;
  #readDatabase: number;
  /** The rows before an open transaction, and the offset there. */
  #wholeCount = 0;
  #wholeOffset: number;
  #wordCount = 0;
  #wantsAck = false;
  #isInTransaction = false;
  /** An incomplete command: its bytes that have been checked, and the words that follow them. */
  #checkedBytes = 0;
  #wordsLeft = 0;
  /** The result of #readNumber(). */
  #number = 0;
  /** Where the last batch has ended, and the database that is selected there. */
  offset: number;
  database: number;
  /** Whether a part of the open transaction has been given out. */
  isDividing = false;

  constructor(options: CutterOptions) {
    this.#options = options;
    this.#readLimit = () => Math.min(options.commandBytesMax?.() ?? Infinity, COMMAND_BYTES_MAX);
    this.#transactionBytesMax = options.transactionBytesMax ?? TRANSACTION_BYTES_MAX;
    this.offset = this.#readOffset = this.#wholeOffset = options.offset;
    this.database = this.#readDatabase = options.database;
  }

  /** Bytes of the stream that are in no batch yet. After next() has returned undefined: a torn command, or an open transaction. */
  get heldBytes(): number {
    return this.#readOffset + this.#end - this.#read - this.offset;
  }

  /** Lets `read` put the next bytes of the stream into the buffer. Returns their number, as `read` does. */
  fill(read: (into: Buffer) => number): number {
    if (this.#bytes.length - this.#end < ROOM_BYTES_MIN) this.#changeBuffer();
    const count = read(this.#bytes.subarray(this.#end));
    this.#end += count;
    this.#commandBytesMax = this.#readLimit();
    return count;
  }

  /** Returns undefined if more bytes are needed. Throws CommandStreamError, after the batches before the fault. */
  next(): CommandBatch | undefined {
    try {
      while (this.#read < this.#end && this.#step());
    } catch (error) {
      if (this.#wholeOffset === this.offset) throw error;
    }
    return this.#wholeOffset === this.offset ? undefined : this.#takeBatch();
  }

  /** Batches keep the old buffer. */
  #changeBuffer(): void {
    const kept = this.#write - this.#start;
    const unread = this.#end - this.#read;
    const bytes = Buffer.allocUnsafeSlow(BUFFER_BYTES + Math.floor(1.5 * (kept + unread)));
    copyBytes(this.#bytes, this.#start, this.#write, bytes, 0);
    copyBytes(this.#bytes, this.#read, this.#end, bytes, kept);
    this.#bytes = bytes;
    this.#start = 0;
    this.#write = this.#read = kept;
    this.#end = kept + unread;
  }

  /** Takes one command or line. Returns false if the batch ends here. */
  #step(): boolean {
    if (this.#bytes[this.#read] !== ASTERISK) return this.#skipLine();
    const end = this.#findEnd();
    if (end === INCOMPLETE) return false;
    const words = this.#words.read(this.#bytes, this.#read, 1);
    const kind = KINDS.find(words);
    if (kind === "multi" || kind === "exec" || kind === "ping" || kind === "replconf")
      return this.#control(kind, end);
    const isAlone = this.#goesAlone(kind, end - this.#read);
    if (
      this.#isInTransaction ? this.#endsBeforeTransaction(isAlone) : isAlone && this.#wholeCount > 0
    )
      return false;
    if (kind !== undefined) this.#inspect(kind);
    this.#keep(end);
    return this.#isInTransaction ? this.#fitsTransaction() : !isAlone && this.#hasRoom();
  }

  /** A transaction with a job, or a large one, begins a batch. */
  #endsBeforeTransaction(isAlone: boolean): boolean {
    return this.#wholeCount > 0 && (isAlone || !this.#hasRoom());
  }

  #hasRoom(): boolean {
    return (
      this.#write - this.#start < BATCH_BYTES &&
      this.#rows.count < BATCH_COMMANDS &&
      this.#wordCount < BATCH_WORDS
    );
  }

  #goesAlone(kind: Kind | undefined, bytes: number): boolean {
    const { count } = this.#words;
    if (bytes >= LARGE_BYTES || count >= BATCH_WORDS) return true;
    if (kind === "restore") return bytes > RESTORE_BYTES_MAX;
    return kind === "job" || (kind === "pop" && count > 2);
  }

  #fitsTransaction(): boolean {
    if (this.#write - this.#start < this.#transactionBytesMax) return true;
    if (!this.isDividing)
      this.#options.warn?.(
        `the transaction after offset ${this.#wholeOffset} has more than ${this.#transactionBytesMax} bytes, and is applied in parts`,
      );
    this.isDividing = true;
    this.#wholeCount = this.#rows.count;
    this.#wholeOffset = this.#readOffset;
    return false;
  }

  #control(kind: Kind, end: number): boolean {
    if (kind === "multi") {
      if (this.#isInTransaction) throw this.#fault("MULTI within a transaction");
      this.#isInTransaction = true;
    } else if (kind === "exec") {
      this.#rows.endTransaction(this.#readOffset + end - this.#read);
      this.#isInTransaction = this.isDividing = false;
    } else if (kind === "replconf") {
      this.#wantsAck ||= this.#words.read(this.#bytes, this.#read, 2).is(1, "getack");
    }
    this.#advance(end);
    return this.#isInTransaction || this.#hasRoom();
  }

  #inspect(kind: Kind): void {
    if (kind === "select") this.#readDatabase = this.#selected();
    else if (kind === "index") this.#dropUnderscore();
    else if (kind === "script") this.#warnOnce(SCRIPTS);
    else if (kind === "relative" || (kind === "set" && this.#hasTimeToLive()))
      this.#warnOnce(RELATIVE_TIMES);
  }

  /** Redis 8 passes FT.ALIASUPDATE on as _FT.ALIASUPDATE, and so on. The shorter command ends where the original does. */
  #dropUnderscore(): void {
    const { count, starts, ends } = this.#words;
    const nameStart = starts[0]! + 1;
    const head = `*${count}\r\n$${ends[0]! - nameStart}\r\n`;
    const start = nameStart - head.length;
    this.#bytes.write(head, start, "latin1");
    this.#readOffset += start - this.#read;
    this.#read = start;
  }

  #selected(): number {
    const words = this.#words.read(this.#bytes, this.#read, 2);
    const text = words.lower(1);
    if (words.count !== 2 || !/^\d{1,9}$/.test(text)) throw this.#fault("SELECT without a number");
    return Number(text);
  }

  #hasTimeToLive(): boolean {
    if (this.#words.count < 5) return false;
    const words = this.#words.read(this.#bytes, this.#read, 8);
    for (let index = 3; index < 8; index++)
      if (words.is(index, "ex") || words.is(index, "px")) return true;
    return false;
  }

  #warnOnce(text: string): void {
    if (this.#warned.has(text)) return;
    this.#warned.add(text);
    this.#options.warn?.(text);
  }

  /** Adds the command at #read to the batch. */
  #keep(end: number): void {
    const length = end - this.#read;
    if (this.#write === this.#start) this.#write = this.#start = this.#read;
    else if (this.#write < this.#read) this.#bytes.copyWithin(this.#write, this.#read, end);
    this.#write += length;
    this.#wordCount += this.#words.count;
    const offset = this.#readOffset + length;
    this.#rows.add(this.#write - this.#start, offset, this.#readDatabase, this.#isInTransaction);
    this.#advance(end);
  }

  #advance(end: number): void {
    this.#readOffset += end - this.#read;
    this.#read = end;
    this.#checkedBytes = 0;
    if (this.#isInTransaction) return;
    this.#wholeCount = this.#rows.count;
    this.#wholeOffset = this.#readOffset;
  }

  #takeBatch(): CommandBatch {
    const batch = new CommandBatch({
      bytes: this.#bytes.subarray(this.#start),
      rows: this.#rows.take(this.#wholeCount),
      database: this.database,
      endOffset: this.#wholeOffset,
      wantsAck: this.#wantsAck,
    });
    this.#start += batch.bytes.length;
    this.#wholeCount = this.#wordCount = 0;
    this.#wantsAck = false;
    this.offset = batch.endOffset;
    this.database = batch.endDatabase;
    return batch;
  }

  /** Passes over a bare newline, or an annotation of an AOF. */
  #skipLine(): boolean {
    const first = this.#bytes[this.#read];
    if (first !== LF && first !== HASH) throw this.#fault("bytes that are no command");
    const length = this.#bytes.subarray(this.#read, this.#end).indexOf(LF) + 1;
    if ((length || this.#end - this.#read) > LARGE_BYTES) throw this.#fault("a line without end");
    if (length > 0) this.#advance(this.#read + length);
    return length > 0;
  }

  /** Checks the command at #read, and returns where it ends. Words that were checked before are not looked at again. */
  #findEnd(): number {
    let at = this.#read + this.#checkedBytes;
    if (this.#checkedBytes === 0) {
      at = this.#readNumber(at + 1);
      if (at === INCOMPLETE) return INCOMPLETE;
      if (this.#number === 0) throw this.#fault("a command without words");
      this.#wordsLeft = this.#number;
    }
    for (; ; this.#wordsLeft--) {
      this.#checkedBytes = at - this.#read;
      if (this.#wordsLeft === 0) return at;
      if (at === this.#end) return INCOMPLETE;
      at = this.#skipWord(at);
      if (at === INCOMPLETE) return INCOMPLETE;
    }
  }

  #skipWord(from: number): number {
    const bytes = this.#bytes;
    if (bytes[from] !== DOLLAR) throw this.#fault("a command with a malformed word");
    const start = this.#readNumber(from + 1);
    if (start === INCOMPLETE) return INCOMPLETE;
    const end = start + this.#number + 2;
    if (end - this.#read > this.#commandBytesMax)
      throw this.#fault(`a command of more than ${this.#commandBytesMax} bytes`);
    if (end > this.#end) return INCOMPLETE;
    if (bytes[end - 2] !== CR || bytes[end - 1] !== LF)
      throw this.#fault("a command with a malformed word");
    return end;
  }

  /** Reads digits and a line end into #number. Returns where they end. */
  #readNumber(from: number): number {
    const bytes = this.#bytes;
    const end = this.#end;
    let number = 0;
    let at = from;
    for (; at < end && bytes[at] !== CR; at++) {
      const digit = bytes[at]! - ZERO;
      if (digit < 0 || digit > 9 || at - from === DIGITS_MAX)
        throw this.#fault("a command with a malformed length");
      number = number * 10 + digit;
    }
    if (at + 2 > end) return INCOMPLETE;
    if (at === from || bytes[at + 1] !== LF) throw this.#fault("a command with a malformed length");
    this.#number = number;
    return at + 2;
  }

  #fault(problem: string): CommandStreamError {
    return new CommandStreamError(problem, this.#readOffset);
  }
}
