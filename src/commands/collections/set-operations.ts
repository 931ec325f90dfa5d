/** SUNION, SINTER, SDIFF, their forms that store the result, and SINTERCARD. */

import { exactInteger } from "../../base/text/integer.ts";
import { integerArgument, isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import { type JobElement, Relay } from "../../store/jobs/element.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../store/jobs/jobs.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { collectionKeysFit } from "../shared/collection-arguments.ts";
import { LongReply } from "../shared/long-replies.ts";
import {
  type Combination,
  combine,
  countIntersection,
  inputsAt,
  runCombination,
  type SetOperation,
  storeCombination,
} from "./set-algebra.ts";

const NO_KEYS = "ERR numkeys should be greater than 0";
const TOO_MANY_KEYS = "ERR Number of keys can't be greater than number of args";
const NEGATIVE_LIMIT = "ERR LIMIT can't be negative";

const NO_SCORE = () => 0;

/** Combines the sets at arguments [first, end). */
const combinationOf = (
  context: CommandContext,
  operation: SetOperation,
  first: number,
  end: number,
): Combination => {
  const inputs = inputsAt(context, first, end, [PageContent.SET]);
  return {
    operation,
    inputs,
    weights: inputs.map(() => 0),
    aggregate: NO_SCORE,
  };
};

/** The members of a reply. A few integers come in ascending order, since Redis collects them in an intset. */
class MembersReply {
  readonly #long: LongReply;
  readonly #integersMax: number;
  /** Undefined once the members are too many, or not all integers. */
  #integers: (number | bigint)[] | undefined = [];

  constructor(long: LongReply, integersMax: number) {
    this.#long = long;
    this.#integersMax = Math.min(integersMax, LONG_ELEMENTS);
  }

  readonly add = ({ bytes, from, to }: JobElement): void => {
    const mayWait = this.#long.count++ < this.#integersMax && this.#integers !== undefined;
    const integer = mayWait ? exactInteger(bytes, from, to) : undefined;
    if (integer !== undefined) {
      this.#integers!.push(integer);
      return;
    }
    this.writeIntegers();
    this.#long.writer.bulk(bytes, from, to);
  };

  writeIntegers(): void {
    if (this.#integers === undefined) return;
    for (const integer of this.#integers.sort((a, b) => (a < b ? -1 : 1)))
      this.#long.writer.bulkLatin1(String(integer));
    this.#integers = undefined;
  }
}

function* listMembers(job: Job, combination: Combination, protocol: 2 | 3): Steps<LongReply> {
  const long = new LongReply(job, protocol);
  // Redis replies an intersection in the order of its smallest input.
  const integersMax =
    combination.operation === "inter" ? 0 : job.parts.collections.limits.setIntegers;
  const ordered = new MembersReply(long, integersMax);
  yield* combine(job, combination, new Relay(long, ordered.add));
  ordered.writeIntegers();
  return long;
}

const combined = (operation: SetOperation): Handler =>
  function* (context) {
    const { request, reply } = context;
    const { protocol } = reply;
    if (!collectionKeysFit(context, 1, request.count)) return;
    const combination = combinationOf(context, operation, 1, request.count);
    const steps = (job: Job) => listMembers(job, combination, protocol);
    const members = yield* runCombination(context, combination, steps);
    reply.set(members.count);
    members.appendTo(reply);
  };

const stored = (operation: SetOperation): Handler =>
  function* (context) {
    const { count } = context.request;
    if (!collectionKeysFit(context, 1, count)) return;
    yield* storeCombination(context, combinationOf(context, operation, 2, count), PageContent.SET);
  };

function* sintercard(context: CommandContext): Steps {
  const { request, reply } = context;
  const count = integerArgument(request, 1);
  if (!(count > 0)) {
    reply.error(NO_KEYS);
    return;
  }
  if (count > request.count - 2) {
    reply.error(TOO_MANY_KEYS);
    return;
  }
  let limit = 0;
  for (let index = 2 + count; index < request.count; index += 2) {
    if (!isWord(request, index, "limit") || index + 1 === request.count) {
      reply.error(SYNTAX_ERROR);
      return;
    }
    limit = integerArgument(request, index + 1);
    if (!(limit >= 0)) {
      reply.error(NEGATIVE_LIMIT);
      return;
    }
  }
  if (!collectionKeysFit(context, 2, 2 + count)) return;
  yield* countIntersection(context, combinationOf(context, "inter", 2, 2 + count), limit);
}

export const SET_OPERATION_HANDLERS: Handlers = {
  sintercard,
  sinter: combined("inter"),
  sinterstore: stored("inter"),
  sdiff: combined("diff"),
  sdiffstore: stored("diff"),
  sunion: combined("union"),
  sunionstore: stored("union"),
};
