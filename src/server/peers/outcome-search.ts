/**
 * Answers a forwarder's questions about its commands (routing/once/outcome-messages.ts), from the receipts in this writer's log.
 *
 *     fence ─► the frames of the commands' epoch after the floor ─► wait until they are final ─► read them, in slices ─► answer
 *
 * fences.ts says why "absent" is final. That verdict needs every frame of the span, and receipts from its beginning on. A reply
 * that is found counts in any case.
 *
 * One pass over the log serves all questions that wait when it begins. So the forwarders of a failover share one or two.
 */
import { type Clock, sleep } from "../../base/clock.ts";
import { DiskError } from "../../base/errors.ts";
import { RECEIPT_FORMAT } from "../../base/record/formats.ts";
import { ENTRY_HEAD_BYTES, ReceiptEntries } from "../../base/record/receipt.ts";
import type {
  OutcomeAnswer,
  OutcomeQuestion,
  ToldFloor,
} from "../../routing/once/outcome-messages.ts";
import { type ReceiptVisitor, visitReceipts } from "../../store/log/receipt-scan.ts";
import type { Store } from "../../store/store.ts";
import type { Fences } from "./fences.ts";

const SLICE_BYTES = 256 * 1024;
/** An answer ends after the reply that passes this. */
const ANSWER_BYTES = 1024 * 1024;
/** Further questions are refused. A forwarder has one for each epoch. */
const WAITING_MAX = 256;
/** A question whose frames are not committed by then is refused. */
const COMMIT_MS_MAX = 1000;
const COMMIT_POLL_MS = 2;

export interface OutcomeSearchParts {
  readonly clock: Clock;
  readonly fences: Fences;
  /** Returns the store while this node serves as the writer. */
  servedStore(): Store | undefined;
  onFatal(error: Error): void;
}

/** The frames that may have the receipts. They are final once frame `final` is committed. */
interface Span {
  readonly first: number;
  readonly last: number;
  readonly final: number;
}

/** Undefined: the question is to be asked again. */
type Answered = (answer: OutcomeAnswer | undefined) => void;

class Search {
  readonly question: OutcomeQuestion;
  readonly store: Store;
  readonly span: Span;
  readonly askedMs: number;
  readonly answered: Answered;
  readonly #wanted: Set<number>;
  readonly #replies = new Map<number, Buffer>();
  #bytes = 0;
  /** The first frame that is still to be read. */
  next: number;
  /** Whether the frames from `next` on are known to have all their receipts, and whether an earlier one may lack some. */
  hasReceipts: boolean;
  hasGap = false;

  constructor(fields: Pick<Search, "question" | "store" | "span" | "askedMs" | "answered">) {
    this.question = fields.question;
    this.store = fields.store;
    this.span = fields.span;
    this.askedMs = fields.askedMs;
    this.answered = fields.answered;
    this.#wanted = new Set(fields.question.numbers);
    this.next = fields.span.first;
    this.hasReceipts = fields.question.floor > 0 || fields.span.first > fields.span.last;
  }

  get isDone(): boolean {
    return this.next > this.span.last || this.#wanted.size === 0 || this.#bytes >= ANSWER_BYTES;
  }

  get answer(): OutcomeAnswer {
    const isProven = this.hasReceipts && !this.hasGap;
    const verdict = this.#bytes >= ANSWER_BYTES ? "more" : isProven ? "absent" : "unknown";
    return { verdict, replies: this.#replies };
  }

  /** The format may rise in the middle of a frame. So only an empty one shows that receipts begin before all writes. */
  noteFrame(index: number, format: number, isEmpty: boolean): void {
    if (index < this.span.first || index > this.span.last) return;
    this.hasGap ||= !isEmpty;
    this.hasReceipts = format >= RECEIPT_FORMAT;
  }

  /** Takes the wanted replies of a receipt of its sender. */
  take(bytes: Buffer, start: number, end: number): void {
    const entries = new ReceiptEntries(bytes, start, end);
    while (entries.next()) {
      for (let number = entries.number; number < entries.number + entries.count; number++) {
        if (this.#bytes >= ANSWER_BYTES || !this.#wanted.delete(number)) continue;
        this.#replies.set(number, Buffer.from(bytes.subarray(entries.start, entries.end)));
        this.#bytes += ENTRY_HEAD_BYTES + entries.end - entries.start;
      }
    }
    this.hasGap ||= entries.isMalformed;
  }
}

export class OutcomeSearch {
  readonly #parts: OutcomeSearchParts;
  readonly #waiting: Search[] = [];
  #isRunning = false;

  constructor(parts: OutcomeSearchParts) {
    this.#parts = parts;
  }

  /** Undefined unless this node serves as the writer. */
  get floor(): ToldFloor | undefined {
    const store = this.#parts.servedStore();
    if (store === undefined) return undefined;
    const { epoch, openIndex } = store.log;
    return { epoch, index: store.receipts.isOn ? openIndex - 1 : 0 };
  }

  /** See endOfEpoch(). Undefined unless this node serves as the writer. */
  endOf(epoch: number): number | undefined {
    const store = this.#parts.servedStore();
    return store && endOfEpoch(store, epoch);
  }

  ask(question: OutcomeQuestion, answered: Answered): void {
    const { clock, fences, servedStore, onFatal } = this.#parts;
    const store = servedStore();
    const isEarly = store?.receipts.isOn === true && store.log.epoch < question.epoch;
    if (store === undefined || isEarly || this.#waiting.length >= WAITING_MAX) {
      answered(undefined);
      return;
    }
    fences.giveUp(question.sender, Math.max(...question.numbers));
    const span = store.receipts.isOn ? spanOf(store, question) : undefined;
    if (span === undefined) {
      answered({ verdict: "unknown", replies: new Map() });
      return;
    }
    const askedMs = clock.monotonicMs();
    this.#waiting.push(new Search({ question, store, span, askedMs, answered }));
    if (!this.#isRunning) this.#run().catch(onFatal);
  }

  async #run(): Promise<void> {
    const { clock, servedStore } = this.#parts;
    this.#isRunning = true;
    while (this.#waiting.length > 0) {
      await sleep(clock, COMMIT_POLL_MS);
      const store = servedStore();
      const ready: Search[] = [];
      for (const search of this.#waiting.splice(0)) {
        const isLate = clock.monotonicMs() - search.askedMs > COMMIT_MS_MAX;
        if (search.store === store && search.span.final <= store.committed) ready.push(search);
        else if (search.store !== store || isLate) search.answered(undefined);
        else this.#waiting.push(search);
      }
      if (ready.length > 0) await this.#pass(store!, ready);
    }
    this.#isRunning = false;
  }

  async #pass(store: Store, searches: readonly Search[]): Promise<void> {
    let open = searches;
    for (;;) {
      for (const search of open) if (search.isDone) search.answered(search.answer);
      open = open.filter((search) => !search.isDone);
      if (open.length === 0) return;
      if (store.shouldYield()) await store.nextTurn();
      if (!(await this.#readSlice(store, open))) break;
    }
    for (const search of open) search.answered(undefined);
  }

  /** Reads on at the earliest frame that a search lacks. Returns false if this node no longer serves from the store. */
  async #readSlice(store: Store, open: readonly Search[]): Promise<boolean> {
    const { servedStore } = this.#parts;
    if (servedStore() !== store) return false;
    const from = Math.min(...open.map(({ next }) => next));
    const to = Math.max(...open.map(({ span }) => span.last));
    const read = store.log.readFrames(from, to, SLICE_BYTES);
    // Frames in memory are borrowed, and must be used before any wait.
    const frames = read instanceof Promise ? await read.catch(unlessOfDisk) : read;
    if (servedStore() !== store) return false;
    if (frames !== undefined) visitReceipts(frames, visitorOf(open));
    const { firstIndex } = store.log;
    const end = frames?.last ?? (firstIndex > from ? firstIndex - 1 : to);
    for (const search of open) {
      if (search.next > end) continue;
      search.hasGap ||= frames === undefined;
      search.next = end + 1;
    }
    return true;
  }
}

/**
 * Returns the last frame of `epoch` that the set has kept, or 0 if it has none. That is final once a frame of a later epoch is
 * committed (I3, I5). Returns undefined until then.
 */
export function endOfEpoch({ log, committed }: Store, epoch: number): number | undefined {
  const runs = log.epochRuns;
  const at = runs.findIndex((run) => run.epoch > epoch);
  const next = runs[at];
  if (next === undefined || next.first > committed) return undefined;
  const before = runs[at - 1]?.epoch;
  // Frames of forgotten epochs count as epoch 0.
  if (before === 0) return undefined;
  return before === epoch ? next.first - 1 : 0;
}

function unlessOfDisk(error: unknown): undefined {
  if (!(error instanceof DiskError)) throw error;
}

/** Returns undefined if the log does not know the epoch. REQUIRES: the commands are fenced. */
function spanOf({ log, hold }: Store, { epoch, floor }: OutcomeQuestion): Span | undefined {
  const runs = log.epochRuns;
  const at = runs.findLastIndex((run) => run.epoch <= epoch);
  const [run, next] = [runs[at], runs[at + 1]];
  if (run?.epoch !== epoch) {
    // Its writer was lost before any frame was copied. But frames of forgotten epochs count as epoch 0.
    const isSkipped = run !== undefined && run.epoch > 0 && next !== undefined;
    return isSkipped ? { first: next.first, last: next.first - 1, final: next.first } : undefined;
  }
  const first = Math.max(run.first, floor + 1);
  if (next !== undefined) return { first, last: next.first - 1, final: next.first };
  // The open frame has only the records of a held unit, which passes the fences before it ends.
  const last = hold.isTaken ? log.openIndex - 1 : log.newestIndex;
  return { first, last, final: last };
}

function visitorOf(searches: readonly Search[]): ReceiptVisitor {
  const bySender = Map.groupBy(searches, ({ question }) => question.sender);
  const unsure = searches.filter(({ hasReceipts }) => !hasReceipts);
  return {
    onFrame(index, format, isEmpty) {
      for (const search of unsure)
        if (!search.hasReceipts) search.noteFrame(index, format, isEmpty);
    },
    onReceipt(sender, bytes, start, end) {
      for (const search of bySender.get(sender) ?? []) search.take(bytes, start, end);
    },
  };
}
