/**
 * TS.QUERYINDEX, TS.MGET, TS.MRANGE and TS.MREVRANGE, on one replica set or on all (shared/set-questions.ts):
 *
 *     TS._READ arguments… command        answers the rows of a set (encoded-rows.ts)
 *     TS._READ arguments… command parts  the same with parts of groups in place of samples
 *
 * The client's node checks the user's rights, and completes the groups.
 */

import { CommandError, Refusal } from "../../base/reply-errors.ts";
import { hasSlot } from "../../base/slots/slot-ranges.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { commandOf } from "../../execution/table/command-table.ts";
import { SeriesRows, TAKEN, type TakeRow } from "../../search/labels/series-rows.ts";
import { argumentsOf } from "../../search/plans/search-arguments.ts";
import type { QueryMemory } from "../../search/query/query-memory.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { SUSPENDED } from "../../store/units/interrupt.ts";
import { onIndexes, runQuery } from "../shared/query-run.ts";
import { slotHashOfLinks } from "../shared/series-links.ts";
import {
  askUntilCovered,
  askWithinMemory,
  askWriters,
  hasLostSlots,
  isAnsweredHere,
  requireNode,
  servedSlots,
} from "../shared/set-questions.ts";
import { decodeRowsOfSet, encodeRowsOfSet, mergeRowsOfSets, NO_SLOTS } from "./encoded-rows.ts";
import { LABEL_QUERIES, LabelPlan, type LabelQuery } from "./label-plans.ts";

const PARTS = "parts";
const SLOTS_MOVE = new Refusal("TRYAGAIN slots are moving");
const NOT_NESTED = new CommandError(
  "ERR TSDB: a query by labels needs other nodes: send it outside of MULTI and scripts",
);
const NO_RIGHTS = new CommandError(
  "NOPERM TSDB: current user doesn't have read permission to one or more keys that match the specified filter",
);

interface RowSource {
  each(memory: QueryMemory, take: TakeRow): Steps;
  /** As that of QueryWork. */
  check(): void;
}

function ownRows(
  context: CommandContext,
  plan: LabelPlan,
  isServed: (slot: number) => boolean,
): RowSource["each"] {
  const { store } = context;
  const scope = { store, space: store.space, slotHash: slotHashOfLinks(context), isServed };
  return (memory, take) => new SeriesRows({ ...scope, memory }, plan).each(take);
}

function rowsHere(context: CommandContext, plan: LabelPlan): RowSource {
  const { store } = context;
  const { all: moves } = store.slots.moves;
  return {
    each: ownRows(context, plan, () => true),
    check() {
      if (store.replica !== undefined) throw SUSPENDED;
      if (store.slots.moves.all !== moves) throw SLOTS_MOVE;
    },
  };
}

function rowsOfSets(context: CommandContext, query: LabelQuery, plan: LabelPlan): RowSource {
  const ending = plan.isGrouped ? [query, PARTS] : [query];
  const words = ["TS._READ", ...argumentsOf(context.request), ...ending].map((word) =>
    Buffer.from(word, "latin1"),
  );
  const askOnce = async () => (await askWriters(context, words)).map(decodeRowsOfSet);
  const ask = () =>
    askWithinMemory(
      context,
      () => askUntilCovered(context, askOnce, { error: SLOTS_MOVE }),
      ({ bytes }) => bytes.length,
      Infinity,
    );
  const answers = context.store.prepare(ask, "rows");
  return {
    each: (_, take) => mergeRowsOfSets(answers, take),
    check: () => undefined,
  };
}

function* answer(context: CommandContext, query: LabelQuery): Steps {
  const { client, request, reply } = context;
  const plan = new LabelPlan(query, request);
  const source = isAnsweredHere(context, NOT_NESTED)
    ? rowsHere(context, plan)
    : rowsOfSets(context, query, plan);
  const mayRead = client.user.readableKeysIn(commandOf(request)!, request);
  const { protocol } = reply;
  const ifReadable =
    (take: TakeRow): TakeRow =>
    (row) => {
      if (row.isPart === true || mayRead(row.key)) return take(row);
      // A sum without some of its series would be silently wrong.
      if (plan.samples !== "none") throw NO_RIGHTS;
      return TAKEN;
    };
  const write = yield* runQuery(context, {
    timeoutMs: Infinity,
    steps: (memory) =>
      plan.answer((take) => source.each(memory, ifReadable(take)), memory, protocol),
    check: source.check,
  });
  write(context.reply);
}

function* answerNode(context: CommandContext): Steps {
  requireNode(context);
  const { store } = context;
  const request = context.request.clone();
  const wantsParts = request.latin1(request.count - 1) === PARTS;
  if (wantsParts) request.count--;
  const query = request.latin1(--request.count) as LabelQuery;
  const slots = servedSlots(context);
  const plan = new LabelPlan(query, request);
  const own = ownRows(context, plan, (slot) => hasSlot(slots, slot));
  const each: RowSource["each"] = wantsParts
    ? (memory, take) => plan.reduce((add) => own(memory, add), memory, take)
    : own;
  let mayLackRows = false;
  const found = yield* runQuery(context, {
    timeoutMs: Infinity,
    *steps(memory): Steps<Buffer[]> {
      const pieces = yield* encodeRowsOfSet(slots, (take) => each(memory, take), memory);
      return mayLackRows ? NO_SLOTS : pieces;
    },
    check() {
      if (store.replica !== undefined) throw SUSPENDED;
      mayLackRows ||= hasLostSlots(context, slots);
    },
  });
  context.reply.bulkPieces(found);
}

export const LABEL_QUERY_HANDLERS: Handlers = {
  ...Object.fromEntries(
    LABEL_QUERIES.map((query) => [query, onIndexes((context) => answer(context, query))]),
  ),
  "ts._read": onIndexes(answerNode),
};
