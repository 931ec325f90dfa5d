/**
 * The options of XADD and XTRIM, and the trimming that they ask for.
 *
 * Hot: only ACKED allocates.
 */
import { CommandError } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import { type Job, NO_OUTLET, type Steps } from "../../store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../store/jobs/jobs.ts";
import { StreamId } from "../../store/types/streams/keys.ts";
import { AckedRuns, dropOldestReferences } from "../../store/types/streams/references.ts";
import type { Stream } from "../../store/types/streams/stream.ts";
import {
  idArgument,
  isOption,
  numberArgument,
  type ReferenceRule,
  referenceRuleAt,
} from "./stream-arguments.ts";

const NO_LIMIT = -1;
/** Without LIMIT, `~` removes at most so many nodes, and so many entries. */
const DEFAULT_LIMIT_NODES = 100;
const DEFAULT_LIMIT_MAX = 10_000;

/** A node is never larger than the default LIMIT, or `~` would remove nothing. */
export const nodeEntriesOf = ({ server }: CommandContext): number => {
  const entries = server.config.get("stream-node-max-entries");
  return entries > 0 && entries < DEFAULT_LIMIT_MAX ? entries : DEFAULT_LIMIT_MAX;
};

export const nodeBytesOf = ({ server }: CommandContext): number =>
  server.config.get("stream-node-max-bytes") || Number.POSITIVE_INFINITY;

/** Lookups in groups that ACKED makes before it becomes a job. */
const LOOKUPS_AT_ONCE = 4096;
/** Memory for a run of AckedRuns. An estimate. */
const RUN_BYTES = 64;

const syntaxError = (reason: string) => new CommandError(`ERR syntax error, ${reason}`);

/** Looks for the runs over several turns. The job sees the stream as it is stored: without the new entry of an XADD. */
const findRunsInTurns = (
  { store, client }: CommandContext,
  countMax: number,
  endRank: number,
): AckedRuns => {
  const { stream } = store;
  const key = stream.copyKey();
  function* steps(job: Job): Steps<AckedRuns> {
    const runs = new AckedRuns();
    const loop = {
      from: 0,
      to: Number.POSITIVE_INFINITY,
      open(): Stream {
        if (!job.isInTurns) return stream;
        job.select(key);
        return stream.open();
      },
      visit(): void {
        const { count } = runs;
        if (!runs.step(stream, countMax, endRank)) loop.to = 0;
        if (runs.count > count) job.use(RUN_BYTES);
      },
    };
    yield* job.each(loop, NO_OUTLET);
    return runs;
  }
  const name = () => `acked ${countMax} ${endRank} ${key.toString("latin1")}`;
  const plan = { sources: [key], size: LONG_ELEMENTS, steps };
  return store.jobs.run(plan, { name, isGone: () => client.isClosed }).copy();
};

/** Removes up to `countMax` entries below `endRank` that no group refers to. Returns their number. */
const trimAcked = (context: CommandContext, countMax: number, endRank: number): number => {
  const { stream } = context.store;
  let runs = new AckedRuns();
  let lookups = 0;
  while (lookups < LOOKUPS_AT_ONCE && runs.step(stream, countMax, endRank))
    lookups += stream.root.groupCount;
  if (lookups >= LOOKUPS_AT_ONCE) {
    runs = findRunsInTurns(context, countMax, endRank);
    runs.step(stream, countMax, endRank);
  }
  runs.remove(stream);
  return runs.count;
};

export class TrimOptions {
  #strategy: "none" | "maxlen" | "minid" = "none";
  #isApproximate = false;
  #lengthMax = 0;
  readonly #idMin = new StreamId();
  #limit = NO_LIMIT;
  #rule: ReferenceRule | undefined = undefined;
  makesStream = true;
  /** The index of XADD's IDMP or IDMPAUTO, or 0. */
  producerAt = 0;

  /** Returns the index of the first argument that is no option. */
  parse(request: Request, isAdd: boolean): number {
    this.#strategy = "none";
    this.#limit = NO_LIMIT;
    this.#rule = undefined;
    this.makesStream = true;
    this.producerAt = 0;
    let index = 2;
    while (index < request.count && !isWord(request, index, "*")) {
      const next = this.#parseOption(request, index) ?? this.#parseOfAdd(request, index, isAdd);
      if (next === undefined) break;
      index = next;
    }
    return index;
  }

  /** Returns the index after the option; undefined if there is none at `index`. */
  #parseOption(request: Request, index: number): number | undefined {
    if (isOption(request, index, "maxlen")) return this.#parseBound(request, index + 1, "maxlen");
    if (isOption(request, index, "minid")) return this.#parseBound(request, index + 1, "minid");
    if (isOption(request, index, "limit")) {
      this.#limit = numberArgument(request, index + 1);
      if (this.#limit < 0) throw new CommandError("ERR The LIMIT argument must be >= 0.");
      return index + 2;
    }
    if (this.#rule !== undefined) return undefined;
    this.#rule = referenceRuleAt(request, index);
    return this.#rule === undefined ? undefined : index + 1;
  }

  /** As #parseOption(), for the options that XTRIM lacks. */
  #parseOfAdd(request: Request, index: number, isAdd: boolean): number | undefined {
    if (!isAdd) return undefined;
    if (isWord(request, index, "nomkstream")) {
      this.makesStream = false;
      return index + 1;
    }
    const isAuto = isOption(request, index, "idmpauto");
    if (!isAuto && !(index + 2 < request.count && isWord(request, index, "idmp"))) return undefined;
    if (this.producerAt !== 0) throw syntaxError("IDMP/IDMPAUTO specified multiple times");
    if (request.byteLength(index + 1) === 0)
      throw syntaxError(`${isAuto ? "IDMPAUTO" : "IDMP"} requires a non-empty producer ID`);
    if (!isAuto && request.byteLength(index + 2) === 0)
      throw syntaxError("IDMP requires a non-empty idempotent ID");
    this.producerAt = index;
    return index + (isAuto ? 2 : 3);
  }

  /** Returns the index after the bound. */
  #parseBound(request: Request, first: number, strategy: "maxlen" | "minid"): number {
    if (this.#strategy !== "none")
      throw syntaxError("MAXLEN and MINID options at the same time are not compatible");
    this.#strategy = strategy;
    this.#isApproximate = isOption(request, first, "~");
    const index = this.#isApproximate || isOption(request, first, "=") ? first + 1 : first;
    if (strategy === "minid") idArgument(request, index, this.#idMin);
    else {
      this.#lengthMax = numberArgument(request, index);
      if (this.#lengthMax < 0) throw new CommandError("ERR The MAXLEN argument must be >= 0.");
    }
    return index + 1;
  }

  check(isAdd: boolean, isFeed: boolean): void {
    const trims = this.#strategy !== "none";
    if (!trims && this.#limit > 0)
      throw syntaxError("LIMIT cannot be used without specifying a trimming strategy");
    if (!trims && !isAdd) throw syntaxError("XTRIM must be called with a trimming strategy");
    // A source replaces `~` by `=` and the bound that it has reached, and leaves LIMIT in.
    if (this.#limit !== NO_LIMIT && !(trims && this.#isApproximate) && !isFeed)
      throw syntaxError("LIMIT cannot be used without the special ~ option");
  }

  /** Trims the open stream. Returns how many entries it has lost. */
  apply(context: CommandContext): number {
    const { stream } = context.store;
    const { entries } = stream;
    const excess = this.#excess(stream);
    if (excess === 0) return 0;
    let count = excess;
    if (this.#isApproximate) {
      const nodeEntries = nodeEntriesOf(context);
      const nodeBytes = nodeBytesOf(context);
      if (this.#limit === NO_LIMIT)
        count = Math.min(count, DEFAULT_LIMIT_NODES * nodeEntries, DEFAULT_LIMIT_MAX);
      else if (this.#limit !== 0) count = Math.min(count, this.#limit);
      // A step that differs from Redis's would keep a multiple of a short stream.
      const left = entries.count - count;
      const isExact =
        left === 0 || (left < nodeEntries && entries.mayFillNodes(nodeEntries, nodeBytes));
      if (!isExact) count -= count % entries.trimStep(nodeEntries, nodeBytes);
      if (count === 0) return 0;
    }
    if (this.#rule === "acked")
      return trimAcked(context, count, this.#strategy === "minid" ? excess : entries.count);
    if (this.#rule === "delref") dropOldestReferences(stream, count);
    entries.trim(count);
    return count;
  }

  #excess({ entries, root }: Stream): number {
    if (this.#strategy === "none") return 0;
    if (this.#strategy === "maxlen") return Math.max(0, entries.count - this.#lengthMax);
    if (root.firstId.compare(this.#idMin) >= 0) return 0;
    return entries.seek(this.#idMin) ? entries.rank : entries.count;
  }
}
