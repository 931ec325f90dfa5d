/** Sets (https://redis.io/docs/latest/commands/?group=set). */

import { integerArgument, isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { MemberSet } from "../../store/collections/set.ts";
import { countLookup } from "../strings/strings.ts";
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
} from "./collections.ts";
import { replyRange } from "./long-replies.ts";
import { randomNumbers } from "./random.ts";

const NO_KEYS = "ERR numkeys should be greater than 0";
const TOO_MANY_KEYS = "ERR Number of keys can't be greater than number of args";
const NEGATIVE_LIMIT = "ERR LIMIT can't be negative";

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

const replyMembers = (context: CommandContext, set: MemberSet): void => {
  context.reply.set(set.count);
  replyRange(context, set, {
    from: 0,
    to: set.count,
    open: () => context.store.collections.set(),
    write: (reply, each, index) => {
      each.show(index);
      reply.bulk(each.bytes, each.from, each.to);
    },
  });
};

const smembers = (context: CommandContext): void => {
  const set = setForRead(context);
  if (set !== undefined) replyMembers(context, set);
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
  const count = isCounted ? randomCount(context, 2, false) : 1;
  if (Number.isNaN(count)) return;
  const set = setForRead(context);
  if (set === undefined) return;
  if (!isCounted && !set.exists) {
    reply.nullBulk();
    return;
  }
  if (isCounted) reply.array(randomLength(set, count));
  visitRandom(set, count, randomNumbers(context), () => {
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
  if (isCounted && taken === set.count) {
    reply.set(taken);
    for (let index = 0; index < taken; index++) {
      set.show(index);
      reply.bulk(set.bytes, set.from, set.to);
    }
    reselect(context, 1);
    context.store.remove();
    return;
  }
  if (isCounted) reply.set(taken);
  for (let i = 0; i < taken; i++) {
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
  if (set !== undefined) replyScan(context, set, cursor);
};

/** Returns the sets at arguments [first, end). keep() lets each stay valid while the next one is looked up. */
const setsOf = (context: CommandContext, first: number, end: number): MemberSet[] => {
  const sets: MemberSet[] = [];
  for (let index = first; index < end; index++) {
    reselect(context, index);
    const set = context.store.collections.set();
    set.keep();
    sets.push(set);
  }
  return sets;
};

type Visit = (bytes: Uint8Array, start: number, end: number) => void;

/** Calls `visit` with each member of `set` for which `takes` returns true. */
const eachMember = (
  set: MemberSet,
  visit: Visit,
  takes: (bytes: Uint8Array, start: number, end: number) => boolean,
): void => {
  for (let index = 0; index < set.count; index++) {
    set.show(index);
    const { bytes, from, to } = set;
    if (takes(bytes, from, to)) visit(bytes, from, to);
  }
};

/** Visits the members that are in all sets, in the order of the smallest set. */
const intersection = (sets: readonly MemberSet[], visit: Visit): void => {
  const [smallest, ...others] = [...sets].sort((a, b) => a.count - b.count);
  eachMember(smallest!, visit, (bytes, from, to) =>
    others.every((each) => each.has(bytes, from, to)),
  );
};

/** Visits the members of the first set that are in none of the others. */
const difference = ([first, ...others]: readonly MemberSet[], visit: Visit): void => {
  eachMember(first!, visit, (bytes, from, to) => !others.some((each) => each.has(bytes, from, to)));
};

/** Visits the members of all sets, each once. */
const union = (sets: readonly MemberSet[], visit: Visit): void => {
  for (const [at, set] of sets.entries()) {
    const earlier = sets.slice(0, at);
    eachMember(set, visit, (bytes, from, to) => !earlier.some((each) => each.has(bytes, from, to)));
  }
};

type Operation = (sets: readonly MemberSet[], visit: Visit) => void;

const combined =
  (operation: Operation) =>
  (context: CommandContext): void => {
    const { request, reply } = context;
    if (!collectionKeysFit(context, 1, request.count)) return;
    const members: Buffer[] = [];
    operation(setsOf(context, 1, request.count), (bytes, start, end) => {
      members.push(Buffer.from(bytes.subarray(start, end)));
    });
    reply.set(members.length);
    for (const member of members) reply.bulkBytes(member);
  };

const stored =
  (operation: Operation) =>
  (context: CommandContext): void => {
    const { store, request, reply } = context;
    if (!collectionKeysFit(context, 1, request.count)) return;
    const sets = setsOf(context, 2, request.count);
    reselect(context, 1);
    const target = store.collections.newSet();
    operation(sets, (bytes, start, end) => target.add(bytes, start, end));
    target.save();
    reply.integer(target.count);
  };

const sintercard = (context: CommandContext): void => {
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
  let found = 0;
  intersection(setsOf(context, 2, 2 + count), () => {
    found++;
  });
  reply.integer(limit === 0 ? found : Math.min(limit, found));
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
  sintercard,
  sinter: combined(intersection),
  sinterstore: stored(intersection),
  sdiff: combined(difference),
  sdiffstore: stored(difference),
  sunion: combined(union),
  sunionstore: stored(union),
};
