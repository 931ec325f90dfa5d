/** Pages forwards and back through a source of rows. It keeps the rows of one page, and where the earlier pages begin. */

/** A page ends early when its rows have this many bytes. */
const PAGE_BYTES = 4 * 1024 * 1024;
/** "Previous" reaches this many pages back. */
const STARTS_MAX = 100_000;

export interface RowStep<Row> {
  readonly rows: readonly Row[];
  /** Where the next step begins; undefined at the end. */
  readonly next: string | undefined;
  /** Given by a scan: the share that is done, from 0 to 1. A page takes steps of a scan until it is full. */
  readonly progress?: number;
  readonly byteCount?: number;
  /** Rows that the user may not see. */
  readonly hidden?: number;
}

export interface RowSource<Row> {
  /** Where the first page begins. */
  readonly first: string;
  step(start: string, count: number, signal: AbortSignal): Promise<RowStep<Row>>;
  /** Returns where the page before `start` begins, for a source that can be entered anywhere. */
  before?(start: string, count: number, signal: AbortSignal): Promise<string>;
}

export interface PagerState<Row> extends RowStep<Row> {
  readonly status: "loading" | "ready" | "stopped" | "failed";
  /** True while the rows are still those from before this load. */
  readonly isStale: boolean;
  readonly error?: string;
  readonly hasPrevious: boolean;
  /** From 1; undefined after a jump. */
  readonly number: number | undefined;
}

export class Pager<Row> {
  state: PagerState<Row>;
  readonly #source: RowSource<Row>;
  readonly #count: number;
  readonly #onChange: () => void;
  #start: string;
  #earlier: string[] = [];
  #number: number | undefined = 1;
  #loading = new AbortController();

  constructor(source: RowSource<Row>, count: number, onChange: () => void) {
    this.#source = source;
    this.#count = count;
    this.#onChange = onChange;
    this.#start = source.first;
    this.state = {
      rows: [],
      next: undefined,
      status: "loading",
      isStale: true,
      hasPrevious: false,
      number: 1,
    };
  }

  reload(): Promise<void> {
    return this.#load(() => this.#start);
  }

  first(): Promise<void> {
    return this.jump(() => this.#source.first);
  }

  jump(find: (signal: AbortSignal) => Promise<string> | string): Promise<void> {
    return this.#load(async (signal) => {
      const start = await find(signal);
      signal.throwIfAborted();
      this.#earlier = [];
      this.#number = start === this.#source.first ? 1 : undefined;
      return start;
    });
  }

  next(): Promise<void> {
    const { next, isStale } = this.state;
    if (next === undefined || isStale) return Promise.resolve();
    if (this.#earlier.push(this.#start) > STARTS_MAX) this.#earlier.shift();
    if (this.#number !== undefined) this.#number++;
    return this.#load(() => next);
  }

  previous(): Promise<void> {
    if (!this.#hasPrevious) return Promise.resolve();
    const start = this.#earlier.pop();
    if (start === undefined)
      return this.jump((signal) => this.#source.before!(this.#start, this.#count, signal));
    if (this.#number !== undefined) this.#number--;
    return this.#load(() => start);
  }

  /** Keeps the rows that were found so far. */
  stop(): void {
    this.#loading.abort();
    if (this.state.status === "loading") this.#end({ status: "stopped" });
  }

  /** Continues the page after stop() or a failure. */
  resume(): Promise<void> {
    const { next, isStale } = this.state;
    if (isStale || next === undefined) return this.reload();
    return this.#load(() => this.#start, this.state);
  }

  /** Changes the rows in place of a reload, which could take as long as the search did. */
  amend(change: (rows: readonly Row[]) => readonly Row[]): void {
    if (this.state.status !== "loading") this.#show({ rows: change(this.state.rows) });
  }

  get #hasPrevious(): boolean {
    if (this.#earlier.length > 0) return true;
    return this.#source.before !== undefined && this.#start !== this.#source.first;
  }

  #show(change: Partial<PagerState<Row>>): void {
    this.state = { ...this.state, ...change, hasPrevious: this.#hasPrevious, number: this.#number };
    this.#onChange();
  }

  /** The rows of another page must not stand for this one. */
  #end(change: Partial<PagerState<Row>>): void {
    const none = { rows: [], next: undefined, hidden: 0, progress: 0 };
    this.#show(this.state.isStale ? { ...none, ...change } : change);
  }

  async #load(
    startOf: (signal: AbortSignal) => Promise<string> | string,
    kept?: RowStep<Row>,
  ): Promise<void> {
    this.#loading.abort();
    this.#loading = new AbortController();
    const { signal } = this.#loading;
    this.#show({ status: "loading", isStale: kept === undefined });
    try {
      const found = startOf(signal);
      const start = typeof found === "string" ? found : await found;
      signal.throwIfAborted();
      this.#start = start;
      await this.#fill(kept ?? { rows: [], next: start }, signal);
    } catch (error) {
      if (!signal.aborted) this.#end({ status: "failed", error: (error as Error).message });
    }
  }

  async #fill(begun: RowStep<Row>, signal: AbortSignal): Promise<void> {
    let { rows, next, byteCount = 0, hidden = 0 } = begun;
    for (let isFull = false; !isFull;) {
      const step = await this.#source.step(next!, this.#count - rows.length, signal);
      signal.throwIfAborted();
      rows = rows.concat(step.rows);
      next = step.next;
      byteCount += step.byteCount ?? 0;
      hidden += step.hidden ?? 0;
      const isScanning = step.progress !== undefined && next !== undefined;
      isFull = !isScanning || rows.length >= this.#count || byteCount >= PAGE_BYTES;
      const status = isFull ? "ready" : "loading";
      this.#show({ ...step, rows, byteCount, hidden, status, isStale: false });
    }
  }
}
