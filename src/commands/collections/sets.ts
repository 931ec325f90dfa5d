/** Sets (https://redis.io/docs/latest/commands/?group=set). */

import { SYNTAX_ERROR } from "../../execution/arguments.ts";
import type { CommandContext, HandlerResult, Handlers } from "../../execution/handler.ts";
import type { MemberSet } from "../../store/types/collections/set.ts";
import {
  collectionKeysFit,
  countToPop,
  cursorArgument,
  randomCount,
  randomLength,
  replyScan,
  reselect,
  selectCollection,
  visitRandom,
} from "../shared/collection-arguments.ts";
import { popVeryManyAtRandom } from "../shared/large-changes.ts";
import { replyRange } from "../shared/long-replies.ts";
import { countLookup } from "../shared/lookups.ts";
import { replyElements } from "../shared/page-replies.ts";
import { randomNumbers } from "../shared/random.ts";
import { SET_OPERATION_HANDLERS } from "./set-operations.ts";

/** Returns the set at argument 1. Undefined: an error has been replied. */
const setOf = (context: CommandContext): MemberSet | undefined =>
  selectCollection(context, 1) ? context.store.collections.set() : undefined;

const setForRead = (context: CommandContext): MemberSet | undefined => {
  const set = setOf(context);
  if (set !== undefined) countLookup(context, set.exists);
  return set;
};

const sadd = (context: CommandContext): void => {
  const set = setOf(context);
  if (set === undefined) return;
  const { request, reply } = context;
  let added = 0;
  for (let index = 2; index < request.count; index++)
    if (set.add(request.bytes, request.starts[index]!, request.ends[index]!)) added++;
  if (added > 0) set.save();
  reply.integer(added);
};

const srem = (context: CommandContext): void => {
  const set = setOf(context);
  if (set === undefined) return;
  const { request, reply } = context;
  let removed = 0;
  for (let index = 2; index < request.count; index++)
    if (set.remove(request.bytes, request.starts[index]!, request.ends[index]!)) removed++;
  if (removed > 0) set.save();
  reply.integer(removed);
};

const scard = (context: CommandContext): void => {
  const set = setForRead(context);
  if (set !== undefined) context.reply.integer(set.count);
};

const isMember = ({ request }: CommandContext, set: MemberSet, index: number): boolean =>
  set.has(request.bytes, request.starts[index]!, request.ends[index]!);

const sismember = (context: CommandContext): void => {
  const set = setForRead(context);
  if (set !== undefined) context.reply.integer(isMember(context, set, 2) ? 1 : 0);
};

const smismember = (context: CommandContext): void => {
  const set = setForRead(context);
  if (set === undefined) return;
  const { request, reply } = context;
  reply.array(request.count - 2);
  for (let index = 2; index < request.count; index++)
    reply.integer(isMember(context, set, index) ? 1 : 0);
};

const replyMembers = (context: CommandContext, set: MemberSet): HandlerResult => {
  context.reply.set(set.count);
  if (set.isShort(set.count)) {
    replyElements(context.reply, set, 0, set.count);
    return;
  }
  return replyRange(context, set, {
    from: 0,
    to: set.count,
    open: () => context.store.collections.set(),
    write: (reply, each, index) => {
      each.show(index);
      reply.bulk(each.bytes, each.from, each.to);
    },
  });
};

const smembers = (context: CommandContext): HandlerResult => {
  const set = setForRead(context);
  if (set !== undefined) return replyMembers(context, set.inRedisOrder());
};

const smove = (context: CommandContext): void => {
  const { store, request, reply } = context;
  if (!collectionKeysFit(context, 1, 3)) return;
  reselect(context, 1);
  const source = store.collections.set();
  const isThere = source.exists && isMember(context, source, 3);
  source.keep();
  if (!source.exists) {
    reply.integer(0);
    return;
  }
  reselect(context, 2);
  const target = store.collections.set();
  const isSame = request.latin1(1) === request.latin1(2);
  if (!isThere || isSame) {
    reply.integer(isThere ? 1 : 0);
    return;
  }
  const [start, end] = [request.starts[3]!, request.ends[3]!];
  if (target.add(request.bytes, start, end)) target.save();
  source.remove(request.bytes, start, end);
  source.save();
  reply.integer(1);
};

const srandmember = (context: CommandContext): void => {
  const { request, reply } = context;
  if (request.count > 3) {
    reply.error(SYNTAX_ERROR);
    return;
  }
  const isCounted = request.count === 3;
  const count = randomCount(context);
  if (Number.isNaN(count)) return;
  const set = setForRead(context);
  if (set === undefined) return;
  if (!isCounted && !set.exists) {
    reply.nullBulk();
    return;
  }
  if (isCounted) reply.array(randomLength(context, set, count));
  visitRandom(context, set, count, () => {
    reply.bulk(set.bytes, set.from, set.to);
  });
};

const spop = (context: CommandContext): void => {
  const { request, reply } = context;
  if (request.count > 3) {
    reply.error(SYNTAX_ERROR);
    return;
  }
  const isCounted = request.count === 3;
  const count = countToPop(context);
  if (count === undefined) return;
  const set = setOf(context);
  if (set === undefined) return;
  if (!isCounted && !set.exists) {
    reply.nullBulk();
    return;
  }
  const taken = Math.min(count, set.count);
  const random = randomNumbers(context);
  if (isCounted) reply.set(taken);
  if (popVeryManyAtRandom(context, taken, random)) return;
  if (isCounted && taken === set.count) {
    for (let index = 0; index < taken; index++) {
      set.show(index);
      reply.bulk(set.bytes, set.from, set.to);
    }
    reselect(context, 1);
    context.store.remove();
    return;
  }
  for (let i = 0; i < taken; i++) {
    set.saveIfMany();
    set.pick(random);
    reply.bulk(set.bytes, set.from, set.to);
    set.removePicked();
  }
  if (taken > 0) set.save();
};

const sscan = (context: CommandContext): void => {
  const cursor = cursorArgument(context);
  if (cursor === undefined) return;
  const set = setForRead(context);
  if (set !== undefined) replyScan(context, set.inRedisOrder(), cursor);
};

export const SET_HANDLERS: Handlers = {
  sadd,
  srem,
  scard,
  sismember,
  smismember,
  smembers,
  smove,
  srandmember,
  spop,
  sscan,
  ...SET_OPERATION_HANDLERS,
};
