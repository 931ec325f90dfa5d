/**
 * Unions, intersections and differences of sets and sorted sets, as jobs. A union reads each input once. An intersection reads the
 * smallest input, and a difference the first; both look each member up in the others.
 */
import type { CommandContext } from "../../execution/handler.ts";
import { NamedBuilder } from "../../store/jobs/builders.ts";
import { ELEMENT_BYTES } from "../../store/jobs/copy.ts";
import { DistinctNames, type ScoreMerge } from "../../store/jobs/distinct-names.ts";
import { type ElementSink, JobElement, Relay } from "../../store/jobs/element.ts";
import { type Job, type JobLoop, NO_OUTLET, type Steps } from "../../store/jobs/job.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import type { MemberSet } from "../../store/types/collections/set.ts";
import { SortedSet } from "../../store/types/collections/sorted-set.ts";
import {
  type JobSource,
  openSource,
  readSource,
  type SourceElements,
  sourceAt,
} from "../shared/job-sources.ts";
import { jobSteps, keyAt, sourcesNamed } from "../shared/long-replies.ts";

export type SetOperation = "union" | "inter" | "diff";

/** Inputs that stay open during a step. Each takes some 40 KB. */
const OPEN_INPUTS_MAX = 64;

/** A combination may have a million inputs. A Buffer for each would make the collector pause for long. */
export interface CombinedKey extends Omit<JobSource, "key" | "expiry"> {
  /** One character per byte. */
  readonly name: string;
}

/** Describes the keys at arguments [first, end). Throws as sourceAt(). */
export function inputsAt(
  context: CommandContext,
  first: number,
  end: number,
  contents: readonly number[],
): CombinedKey[] {
  const inputs: CombinedKey[] = [];
  for (let index = first; index < end; index++) {
    const { content, count, size } = sourceAt(context, index, contents);
    inputs.push({ name: context.request.latin1(index), content, count, size });
  }
  return inputs;
}

const withKey = ({ name, content, count }: CombinedKey) => ({
  key: Buffer.from(name, "latin1"),
  content,
  count,
});

export interface Combination {
  readonly operation: SetOperation;
  /** Scores are aggregated in this order. */
  readonly inputs: readonly CombinedKey[];
  /** One for each input. A member of a set has its weight as score. */
  readonly weights: readonly number[];
  readonly aggregate: ScoreMerge;
  /** Whether members of sorted sets have their weight as score, too. */
  readonly ignoresScores?: boolean;
}

/** Returns the index of the input whose members are looked up in the others. */
function leadOf({ operation, inputs }: Combination): number {
  if (operation === "diff") return 0;
  return inputs.reduce((best, { count }, at) => (count < inputs[best]!.count ? at : best), 0);
}

/** Returns the score that a member has in input `at`, times its weight. NaN for 0 × infinity. */
function weighted(
  { inputs, weights, ignoresScores }: Combination,
  at: number,
  score: number,
): number {
  const isCounted = ignoresScores === true || inputs[at]!.content === PageContent.SET;
  return isCounted ? weights[at]! : score * weights[at]!;
}

/** Keeps the sign of −0, which Redis shows in the reply. */
const zeroIfNaN = (score: number): number => (Number.isNaN(score) ? 0 : score);

/** As in Redis, NaN counts as 0 in the first input only. `aggregate` decides on the others. */
function totalOf(combination: Combination, scores: Float64Array): number {
  let total = zeroIfNaN(weighted(combination, 0, scores[0]!));
  for (let at = 1; at < scores.length; at++)
    total = combination.aggregate(total, weighted(combination, at, scores[at]!));
  return total;
}

/** Passes on the members of an intersection or a difference, `countMax` at most. */
class Probe implements JobLoop<SourceElements> {
  readonly from = 0;
  to: number;
  readonly isHeavy: boolean;
  /** The members that it has passed on. */
  count = 0;
  readonly #job: Job;
  readonly #combination: Combination;
  readonly #sink: ElementSink;
  readonly #countMax: number;
  readonly #lead: number;
  readonly #isInter: boolean;
  readonly #member = new JobElement();
  /** The score of the member in each sorted set. */
  readonly #scores: Float64Array;
  #opened: SourceElements[] = [];

  constructor(job: Job, combination: Combination, sink: ElementSink, countMax: number) {
    const { inputs, operation } = combination;
    this.#job = job;
    this.#combination = combination;
    this.#sink = sink;
    this.#countMax = countMax;
    this.#lead = leadOf(combination);
    this.#isInter = operation === "inter";
    this.#scores = new Float64Array(inputs.length);
    this.to = inputs[this.#lead]!.count;
    this.isHeavy = inputs.length > OPEN_INPUTS_MAX;
  }

  open(): SourceElements {
    const count = Math.min(this.#scores.length, OPEN_INPUTS_MAX);
    this.#opened = [];
    for (let at = 0; at < count; at++) this.#opened.push(this.#openInput(at));
    return this.#opened[this.#lead] ?? this.#openInput(this.#lead);
  }

  #openInput(at: number): SourceElements {
    return openSource(this.#job, withKey(this.#combination.inputs[at]!));
  }

  visit(lead: SourceElements, index: number): void {
    const scores = this.#scores;
    lead.show(index);
    const { bytes, from, to } = lead;
    for (let at = 0; at < scores.length; at++)
      if (at !== this.#lead && this.#isIn(at, bytes, from, to) !== this.#isInter) return;
    if (lead instanceof SortedSet) scores[this.#lead] = lead.score;
    const combination = this.#combination;
    this.#member.score = this.#isInter
      ? totalOf(combination, scores)
      : weighted(combination, 0, scores[0]!);
    this.#sink.add(this.#member.setName(bytes, from, to));
    if (++this.count === this.#countMax) this.to = 0;
  }

  #isIn(at: number, bytes: Uint8Array, from: number, to: number): boolean {
    const input = at < OPEN_INPUTS_MAX ? this.#opened[at]! : this.#openInput(at);
    const isSorted = input instanceof SortedSet;
    const isIn = isSorted
      ? input.select(bytes, from, to)
      : (input as MemberSet).has(bytes, from, to);
    if (isSorted) this.#scores[at] = input.score;
    if (at >= OPEN_INPUTS_MAX) this.#job.parts.collections.giveBack(input);
    return isIn;
  }
}

/** Returns the number of members. A `countMax` of 0 is no limit. */
function* probe(
  job: Job,
  combination: Combination,
  sink: ElementSink,
  countMax = 0,
): Steps<number> {
  const loop = new Probe(job, combination, sink, countMax);
  yield* job.each(loop, sink);
  return loop.count;
}

/** Passes on the members of all inputs, as often as they occur. */
function* concatenate(job: Job, combination: Combination, sink: ElementSink): Steps {
  for (const [at, input] of combination.inputs.entries()) {
    const add = (member: JobElement): void => {
      member.score = zeroIfNaN(weighted(combination, at, member.score));
      sink.add(member);
    };
    yield* readSource(job, withKey(input), new Relay(sink, add));
  }
}

/** Returns the size of the largest result that the combination can have. */
function resultSizeMax(combination: Combination): number {
  const { operation, inputs } = combination;
  if (operation !== "union") return inputs[leadOf(combination)]!.size;
  return inputs.reduce((sum, { size }) => sum + size, 0);
}

/** Passes on each member of the result once, with its score. */
export function* combine(job: Job, combination: Combination, sink: ElementSink): Steps {
  yield* job.reserve(resultSizeMax(combination) * ELEMENT_BYTES);
  if (combination.operation !== "union") {
    yield* probe(job, combination, sink);
    return;
  }
  const names = new DistinctNames(job, combination.aggregate);
  yield* concatenate(job, combination, names);
  yield* names.drain(sink);
}

/** Runs a job that reads the inputs. */
export function runCombination<T>(
  context: CommandContext,
  combination: Combination,
  steps: (job: Job) => Steps<T>,
  target?: Buffer,
): Steps<T> {
  const { operation, inputs } = combination;
  const size = resultSizeMax(combination) * (operation === "union" ? 1 : inputs.length);
  return jobSteps(context, {
    ...sourcesNamed(inputs.map(({ name }) => name)),
    target,
    size,
    steps,
  });
}

function* buildResult(job: Job, combination: Combination, content: PageContent) {
  yield* job.reserve(resultSizeMax(combination) * ELEMENT_BYTES);
  const isUnion = combination.operation === "union";
  const builder = new NamedBuilder(job, content, isUnion ? combination.aggregate : undefined);
  if (isUnion) yield* concatenate(job, combination, builder);
  else yield* probe(job, combination, builder);
  return yield* builder.finish();
}

/** Replaces the key at argument 1 by the result, and replies the number of its members. */
export function* storeCombination(
  context: CommandContext,
  combination: Combination,
  content: PageContent,
): Steps {
  const steps = (job: Job) => buildResult(job, combination, content);
  const built = yield* runCombination(context, combination, steps, keyAt(context, 1));
  built.save(0);
  context.reply.integer(built.count);
}

/** Replies the number of members of an intersection, up to `limit` unless that is 0. */
export function* countIntersection(
  context: CommandContext,
  combination: Combination,
  limit: number,
): Steps {
  const sink = new Relay(NO_OUTLET, () => undefined);
  const steps = (job: Job) => probe(job, combination, sink, limit);
  context.reply.integer(yield* runCombination(context, combination, steps));
}
