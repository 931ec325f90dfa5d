/**
 * Applies batches to one server or replica set, each exactly once and in order, whatever becomes of its writer.
 *
 * Batches wait in a queue until they are committed. Each names the mark that it follows, so none takes effect after one that
 * has failed. After any failure the feed connects again, asks for the mark, and sends what follows it:
 *
 *   the failure is                           the first batch is
 *   a lost connection, a passing refusal     sent again, after a pause
 *   a module's data that may be skipped      sent again without it (module-skips.ts)
 *   an error, in one of several transactions cut before and after that transaction
 *   a lack of memory                         halved, even within a transaction
 *   an error otherwise                       the end of the feed: FeedStop
 */
import { assert } from "../../base/assert.ts";
import type { Clock } from "../../base/clock.ts";
import type { Obstacles } from "../../rdb/obstacles.ts";
import { encodeWords } from "../../resp/request-encoder.ts";
import { CommandBatch } from "./batch.ts";
import { type ByteConnection, withoutArguments } from "./byte-connection.ts";
import { FeedConnection, FeedRefusal } from "./feed-connection.ts";
import { type FeedMark, formatMark, parseMark } from "./mark.ts";
import { ModuleSkips } from "./module-skips.ts";
import { Wakeup } from "./wakeup.ts";

export interface FeedOptions {
  readonly source: string;
  /** Other clients cannot write while the source is recorded. */
  readonly isReadOnly?: boolean;
  /** Connects to the writer. After an error it is called again. */
  connect(): Promise<ByteConnection>;
  /** An address may pass to a node of another set, whose mark may be the same. So each connection asks for the set. */
  readonly isOfSeveralSets?: boolean;
  /** The words of AUTH, if the connection needs it. */
  readonly auth?: readonly string[];
  /** The caller leaves out the commands of higher databases, so a batch that begins in one selects 0. */
  readonly databaseCount?: number;
  /** If they skip `modules`, they count the writes of time series that the target refuses. */
  readonly obstacles?: Obstacles | undefined;
  readonly clock: Clock;
  /** The feed fails after so long a time of passing refusals. Undefined: never. */
  readonly patienceMs?: number | undefined;
  warn?(text: string): void;
}

const SHOWN_BYTES_MAX = 100;

function show(word: Buffer | undefined): string {
  if (word === undefined) return "";
  const text = JSON.stringify(word.toString("utf8", 0, SHOWN_BYTES_MAX));
  return word.length > SHOWN_BYTES_MAX ? `${text}…` : text;
}

/** A command cannot be applied. All before it, or before its transaction, has been. */
export class FeedStop extends Error {
  override readonly name = "FeedStop";
  /** The offset up to which the stream has been applied. */
  readonly offset: number;
  readonly words: readonly Buffer[];
  readonly reply: string;

  constructor(offset: number, words: readonly Buffer[], reply: string) {
    const command = `${show(words[0]).replaceAll('"', "").toUpperCase()} ${show(words[1])}`.trim();
    super(`${command} was refused: ${withoutArguments(reply)}`);
    this.offset = offset;
    this.words = words;
    this.reply = reply;
  }
}

/** Another client has sent FEED CLOSE. */
export class FeedClosed extends Error {
  override readonly name = "FeedClosed";

  constructor(source: string) {
    super(`the feed ${source} was closed by another client`);
  }
}

const PASSING =
  /^(TRYAGAIN|UNKNOWN|CLUSTERDOWN|NOREPLICAS|LOADING|MOVED|READONLY|MISCONF|BUSY|FEEDMARK|OOM the data has reached|ERR max number of clients)\b/;
const TOO_LARGE =
  /^(OOM|ERR Protocol error: too big request|ERR a command, transaction or script publishes)/;
const ANSWER_MS = 5000;
const PAUSE_MS_MIN = 20;
const PAUSE_MS_MAX = 1000;

function isPassing(error: unknown): boolean {
  return !(error instanceof FeedRefusal) || PASSING.test(error.message);
}

interface Unit {
  batch: CommandBatch;
  readonly id: string;
  /** The marks before and after it. */
  readonly from: string;
  readonly to: string;
  /** Undefined for the earlier parts of a batch that was cut. */
  readonly applied: PromiseWithResolvers<void> | undefined;
}

function markAfter(batch: CommandBatch, id: string): string {
  return formatMark({ id, offset: batch.endOffset, database: batch.endDatabase });
}

export class Feed {
  readonly #options: FeedOptions;
  readonly #skips: ModuleSkips | undefined;
  readonly #units: Unit[] = [];
  readonly #opened = Promise.withResolvers<string>();
  readonly #queued = new Wakeup();
  readonly #closed = new Wakeup();
  #connection: FeedConnection | undefined = undefined;
  /** The units that the connection has been sent. */
  #sentCount = 0;
  /** The committed mark; undefined until the writer has told it. */
  #mark: string | undefined = undefined;
  #failure: Error | undefined = undefined;
  /** The replica set of the first connection. */
  #setId: string | undefined = undefined;
  #troubleSinceMs = 0;
  #isStarted = false;
  /** Why the feed is held up; empty if it is not. */
  problem = "";

  constructor(options: FeedOptions) {
    const { obstacles, warn } = options;
    this.#options = options;
    this.#skips = obstacles?.skips("modules") ? new ModuleSkips(obstacles, warn) : undefined;
    this.#opened.promise.catch(() => undefined);
  }

  /** Whether batches wait, or the first answer. */
  get isWaiting(): boolean {
    return this.#units.length > 0 || this.#mark === undefined;
  }

  /** The committed mark. */
  get mark(): string {
    return this.#mark ?? "";
  }

  /** The command that makes a connection one of this feed. */
  get openingWords(): string[] {
    const { source, isReadOnly } = this.#options;
    return ["FEED", "OPEN", source, ...(isReadOnly === true ? ["READONLY"] : [])];
  }

  throwIfEnded(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Records the source at the writer. Returns its mark, which is empty if it is new. */
  async open(): Promise<string> {
    if (!this.#isStarted) void this.#run();
    this.#isStarted = true;
    await this.#opened.promise;
    return this.mark;
  }

  /** Sets a mark that does not follow from the one before: another stream begins. */
  begin({ id, offset, database }: FeedMark): Promise<void> {
    return this.#enqueue(CommandBatch.empty(offset, database), id);
  }

  /** Resolves when the batch is committed. Commands up to the mark are left out. `id` is the stream's id. */
  apply(batch: CommandBatch, id: string): Promise<void> {
    const last = parseMark(this.#lastMark());
    if (last === undefined) return this.#enqueue(batch, id);
    if (batch.endOffset >= last.offset) return this.#enqueue(batch.after(last.offset), id);
    return this.drain();
  }

  /** Resolves when all batches so far are committed. */
  drain(): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    return this.#units.at(-1)?.applied?.promise ?? Promise.resolve();
  }

  /** Applies a command that is no part of the stream, and leaves the mark as it is. It may be applied twice. */
  applyRepeatable(command: Buffer, database: number): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    return this.#push(CommandBatch.of(command, database), "", this.#lastMark());
  }

  /** Records the source's release of Redis for the commands that follow; empty if it is unknown. */
  tellRelease(release: string): Promise<void> {
    return this.applyRepeatable(encodeWords("FEED", "RELEASE", this.#options.source, release), 0);
  }

  /** Gives up the connection, since another node has become the writer. */
  reconnect(): void {
    this.#connection?.close();
  }

  /** Drops the batches that wait, and has the writer forget the source. */
  async end(patienceMs = this.#options.patienceMs ?? Infinity): Promise<void> {
    this.close();
    const { clock, source } = this.#options;
    for (const deadlineMs = clock.monotonicMs() + patienceMs; ;) {
      try {
        const connection = await this.#connect();
        await this.#ask(connection, ["FEED", "CLOSE", source]).finally(() => connection.close());
        return;
      } catch (error) {
        if (!isPassing(error) || clock.monotonicMs() >= deadlineMs) throw error;
        await this.#closed.waitAtMost(clock, PAUSE_MS_MAX);
      }
    }
  }

  /** Disconnects. The source stays recorded. */
  close(): void {
    this.#fail(new Error("the feed was closed"));
  }

  #lastMark(): string {
    assert(this.#mark !== undefined || this.#failure !== undefined, "the feed is not open");
    return this.#units.at(-1)?.to ?? this.mark;
  }

  #enqueue(batch: CommandBatch, id: string): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    const to = markAfter(batch, id);
    if (to !== this.#lastMark()) return this.#push(batch, id, to);
    return this.drain();
  }

  #push(batch: CommandBatch, id: string, to: string): Promise<void> {
    const applied = Promise.withResolvers<void>();
    this.#units.push({ batch, id, from: this.#lastMark(), to, applied });
    this.#queued.wake();
    return applied.promise;
  }

  #fail(error: Error): void {
    if (this.#failure !== undefined) return;
    this.#failure = error;
    this.#opened.reject(error);
    for (const unit of this.#units.splice(0)) unit.applied?.reject(error);
    this.#connection?.close();
    this.#closed.wake();
  }

  async #run(): Promise<void> {
    while (this.#failure === undefined) {
      let isOpen = false;
      try {
        const connection = await this.#connect();
        this.#connection = connection;
        if (this.#failure === undefined) await this.#greet(connection);
        isOpen = true;
        if (this.#failure === undefined) await this.#exchange(connection);
      } catch (error) {
        this.#disconnect();
        if (isPassing(error)) await this.#pause((error as Error).message);
        else if (`${error}`.includes("ERR no such feed")) this.#fail(this.#lossOf(""));
        else if (isOpen) this.#narrow(error as FeedRefusal);
        else this.#fail(error as FeedRefusal);
      }
    }
    this.#disconnect();
  }

  #disconnect(): void {
    this.#connection?.close();
    this.#connection = undefined;
    this.#queued.wake();
  }

  async #connect(): Promise<FeedConnection> {
    const { auth = [] } = this.#options;
    const connection = new FeedConnection(await this.#options.connect());
    if (auth.length > 0)
      await this.#ask(connection, auth).catch((error: Error) => {
        if (error.message.includes("without any password configured")) return;
        connection.close();
        throw error;
      });
    if (this.#options.isOfSeveralSets === true)
      await this.#checkSet(connection).catch((error: Error) => {
        connection.close();
        throw error;
      });
    return connection;
  }

  async #checkSet(connection: FeedConnection): Promise<void> {
    const setId = await this.#ask(connection, ["CLUSTER", "MYSHARDID"]);
    this.#setId ??= setId;
    if (setId !== this.#setId)
      throw new Error("the primary's address is of another replica set now");
  }

  /** For a connection that reconnect() cannot end. A writer that is stopped accepts it, and says nothing. */
  #ask(connection: FeedConnection, words: readonly string[]): Promise<string> {
    const timer = this.#options.clock.after(ANSWER_MS, () => connection.close());
    return connection.ask(...words).finally(() => timer.cancel());
  }

  #askMark(connection: FeedConnection): Promise<string> {
    const lenience = this.#skips === undefined ? [] : ["LENIENT"];
    return connection.ask(...this.openingWords, ...lenience);
  }

  async #greet(connection: FeedConnection): Promise<void> {
    const { source } = this.#options;
    const mark = await this.#askMark(connection);
    if (this.#mark !== undefined && mark !== this.#mark) {
      const count = this.#units.findIndex((unit) => unit.to === mark) + 1;
      // The source had been closed, and FEED OPEN has recorded it again.
      if (mark === "") await connection.ask("FEED", "CLOSE", source);
      if (count === 0) this.#fail(this.#lossOf(mark));
      this.#commit(count);
    }
    this.#mark = mark;
    if (this.#units.length === 0) this.problem = "";
    this.#opened.resolve(mark);
  }

  #lossOf(mark: string): Error {
    const { source } = this.#options;
    if (mark === "") return new FeedClosed(source);
    return new Error(
      `the feed ${source} is at ${mark}, not at ${this.#mark}: another process uses it, or the server has lost writes`,
    );
  }

  /** Ends only by an error. */
  async #exchange(connection: FeedConnection): Promise<void> {
    this.#sentCount = 0;
    void this.#sendAll(connection);
    for (;;) {
      await connection.readable();
      // Without a batch, the reply is the error with which a server closes a connection.
      if (this.#units.length === 0) throw new Error("the primary has closed the connection");
      const { batch } = this.#units[0]!;
      const errors = await connection.readOutcome(batch, this.#skips !== undefined);
      this.#skips?.countErrors(batch, errors);
      this.#sentCount--;
      this.#commit(1);
    }
  }

  async #sendAll(connection: FeedConnection): Promise<void> {
    const { source, databaseCount = Infinity } = this.#options;
    while (this.#connection === connection) {
      const unit = this.#units[this.#sentCount];
      if (unit === undefined) {
        await this.#queued.wait();
        continue;
      }
      this.#sentCount++;
      const { batch, from, to } = unit;
      const database = batch.database < databaseCount ? batch.database : 0;
      if (!(await connection.send(batch, database, { source, from, to }))) return;
    }
  }

  #commit(count: number): void {
    this.problem = "";
    for (const unit of this.#units.splice(0, count)) {
      this.#mark = unit.to;
      unit.applied?.resolve();
    }
  }

  async #pause(problem: string): Promise<void> {
    if (this.#failure !== undefined) return;
    const { clock, patienceMs = Infinity, warn } = this.#options;
    if (this.problem === "") {
      this.#troubleSinceMs = clock.monotonicMs();
      if (this.#units.length > 0) warn?.(`writes wait, and will be sent again: ${problem}`);
    }
    this.problem = problem;
    const troubleMs = clock.monotonicMs() - this.#troubleSinceMs;
    if (troubleMs >= patienceMs) this.#fail(new Error(problem));
    else await this.#closed.waitAtMost(clock, Math.min(PAUSE_MS_MIN + troubleMs / 2, PAUSE_MS_MAX));
  }

  /** Returns true if the first batch can be sent again, since the cause of the refusal is left out. */
  #skipModule(unit: Unit, message: string, index: number): boolean {
    if (index < 0) return false;
    const { count } = unit.batch;
    const named = index < count && !TOO_LARGE.test(message) ? index : undefined;
    const rest = this.#skips?.afterRefusal(unit.batch, count === 1 ? 0 : named, message);
    unit.batch = rest ?? unit.batch;
    return rest !== undefined;
  }

  /** Cuts the first batch, so that all before the refused command is applied. Fails if there is nothing left to cut. */
  #narrow({ message, index }: FeedRefusal): void {
    const unit = this.#units[0];
    if (unit === undefined || this.#skipModule(unit, message, index)) return;
    const { batch } = unit;
    const offset = parseMark(unit.from)?.offset ?? 0;
    const isTooLarge = TOO_LARGE.test(message);
    const isKnown = index >= 0 && index < batch.count;
    if (batch.count === 0 || (index < 0 && !isTooLarge)) {
      const select = ["SELECT", `${batch.database}`].map((word) => Buffer.from(word));
      this.#fail(index === -1 ? new FeedStop(offset, select, message) : new Error(message));
      return;
    }
    const middle = batch.count >> 1;
    const { from, to } = batch.transactionAround(isKnown && !isTooLarge ? index : middle);
    if (from > 0 || to < batch.count) {
      this.#cut(from > 0 ? from : to);
    } else if (isTooLarge && batch.count > 1) {
      this.#options.warn?.(
        `the transaction after offset ${offset} is applied in parts: ${message}`,
      );
      this.#cut(middle);
    } else {
      this.#fail(new FeedStop(offset, batch.words(isKnown ? index : 0), message));
    }
  }

  #cut(at: number): void {
    const unit = this.#units[0]!;
    const { batch, id, from } = unit;
    const head = batch.slice(0, at);
    const between = markAfter(head, id);
    this.#units.splice(
      0,
      1,
      { batch: head, id, from, to: between, applied: undefined },
      { ...unit, batch: batch.slice(at, batch.count), from: between },
    );
  }
}
