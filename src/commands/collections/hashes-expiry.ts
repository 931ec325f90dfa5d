/** The commands for hash fields that expire (Redis 7.4), and HGETEX, HSETEX and HGETDEL (8.0). Their errors are those of Redis 8.8. */

import { CommandError } from "../../base/reply-errors.ts";
import {
  EX,
  EXAT,
  integerArgument,
  invalidExpireTime,
  isWord,
  NOT_AN_INTEGER,
  PX,
  PXAT,
  type TimeForm,
  timeArgument,
} from "../../execution/arguments.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import type { Hash } from "../../store/types/collections/hash.ts";
import { hasField, hashForRead, hashOf, replyValue, selectField } from "./hashes.ts";

/** Replies for one field. */
const NO_FIELD = -2;
const NO_EXPIRY = -1;
const NOT_MET = 0;
const CHANGED = 1;
const DELETED = 2;

/** The last time that Redis takes for a field, in the year 4199. */
const FIELD_EXPIRY_MAX = 2 ** 46 - 1;
const ECHOED_BYTES_MAX = 128;
const CONDITIONS = ["nx", "xx", "gt", "lt"];
const TIME_FORMS = [
  ["ex", EX],
  ["px", PX],
  ["exat", EXAT],
  ["pxat", PXAT],
] as const;

/** The fields are the arguments [first, end), with their values in HSETEX. */
interface Fields {
  readonly first: number;
  readonly end: number;
}

function refuse(problem: string): never {
  throw new CommandError(`ERR ${problem}`);
}

/** Reads `FIELDS count field …` behind the key. */
function plainFields(request: Request): Fields {
  if (!isWord(request, 2, "fields"))
    refuse("Mandatory argument FIELDS is missing or not at the right position");
  const count = integerArgument(request, 3);
  if (!(count > 0)) refuse("Number of fields must be a positive integer");
  if (count !== request.count - 4)
    refuse("The `numfields` parameter must match the number of arguments");
  return { first: 4, end: request.count };
}

/**
 * Reads fields and options in any order, from argument `from` on. `readCount` returns how many arguments the count at an index stands
 * for. `readOption` returns how many the option at an index has taken, 0 if it is none.
 */
function fieldsAmongOptions(
  request: Request,
  from: number,
  readCount: (index: number) => number,
  readOption: (index: number) => number,
): Fields {
  let fields: Fields | undefined;
  for (let index = from; index < request.count;) {
    if (isWord(request, index, "fields")) {
      if (fields !== undefined) refuse("FIELDS keyword specified multiple times");
      fields = { first: index + 2, end: index + 2 + readCount(index + 1) };
      if (fields.end > request.count) refuse("wrong number of arguments");
      index = fields.end;
      continue;
    }
    const taken = readOption(index);
    if (taken === 0)
      refuse(`unknown argument: ${request.latin1(index).slice(0, ECHOED_BYTES_MAX)}`);
    index += taken;
  }
  return fields ?? refuse("missing FIELDS argument");
}

/** Returns argument `index` as a time on the log's clock. It may lie in the past, but is not 0. */
function fieldTime(
  context: CommandContext,
  index: number,
  form: TimeForm,
  command: string,
): number {
  const time = timeArgument(context, index, form);
  if (Number.isNaN(time)) throw new CommandError(NOT_AN_INTEGER);
  if (integerArgument(context.request, index) < 0) refuse("invalid expire time, must be >= 0");
  if (time > FIELD_EXPIRY_MAX) throw new CommandError(invalidExpireTime(command));
  return Math.max(1, time);
}

/** Whether a field with the expiry `current` may get `next`. No expiry counts as the latest one. */
function isMet(condition: string | undefined, current: number, next: number): boolean {
  if (condition === undefined) return true;
  if (current === 0) return condition === "nx" || condition === "lt";
  if (condition === "gt") return next > current;
  return condition === "lt" ? next < current : condition === "xx";
}

/** Past for a feed, too. */
const LONG_AGO = -1;

const isPast = ({ store }: CommandContext, expiry: number): boolean =>
  expiry !== 0 && expiry <= store.expiryMs;

/** Gives the selected field an expiry, 0 for none, or removes it if that time has come. */
function applyExpiry(context: CommandContext, hash: Hash, expiry: number): void {
  if (isPast(context, expiry)) hash.remove();
  else hash.setExpiry(expiry);
}

/** Saves a hash whose fields have got this expiry, and notes the key events. */
function saveExpiry(context: CommandContext, hash: Hash, expiry: number): void {
  const { keyObserver } = context.server;
  hash.save();
  if (expiry === 0) keyObserver.note("h", "hpersist");
  else keyObserver.note("h", isPast(context, expiry) ? "hdel" : "hexpire");
  if (!hash.exists) keyObserver.note("g", "del");
}

/** Reads the arguments of HEXPIRE behind its time. */
function expireOptions(request: Request): { fields: Fields; condition: string | undefined } {
  let condition: string | undefined;
  const readCount = (index: number): number => {
    if (index + 1 >= request.count)
      refuse("FIELDS requires at least numfields and one field argument");
    const count = integerArgument(request, index);
    return count > 0 ? count : refuse("Parameter `numFields` should be greater than 0");
  };
  const fields = fieldsAmongOptions(request, 3, readCount, (index) => {
    const word = CONDITIONS.find((each) => isWord(request, index, each));
    if (word === undefined) return 0;
    condition ??= word;
    return condition === word ? 1 : refuse("Multiple condition flags specified");
  });
  return { fields, condition };
}

const expire =
  (command: string, form: TimeForm): Handler =>
  (context) => {
    const { request, reply } = context;
    const hash = hashOf(context);
    if (hash === undefined) return;
    const expiry = fieldTime(context, 2, form, command);
    const { fields, condition } = expireOptions(request);
    let isChanged = false;
    reply.array(fields.end - fields.first);
    for (let index = fields.first; index < fields.end; index++) {
      if (!hasField(context, hash, index)) reply.integer(NO_FIELD);
      else if (!isMet(condition, hash.expiry, expiry)) reply.integer(NOT_MET);
      else {
        applyExpiry(context, hash, expiry);
        reply.integer(isPast(context, expiry) ? DELETED : CHANGED);
        context.server.keyObserver.noteField(context.request, index);
        isChanged = true;
      }
    }
    if (isChanged) saveExpiry(context, hash, expiry);
  };

/** Seconds are rounded up, unlike those of TTL. */
function shownTime({ store }: CommandContext, expiry: number, form: TimeForm): number {
  const { nowMs, pipeline } = store;
  const millis = form.isRelative
    ? pipeline.time.toDuration(expiry - nowMs)
    : pipeline.time.toSystem(expiry, nowMs);
  return form.isSeconds ? Math.ceil(millis / 1000) : millis;
}

const showExpiry =
  (form: TimeForm): Handler =>
  (context) => {
    const { request, reply } = context;
    const hash = hashForRead(context);
    if (hash === undefined) return;
    const { first, end } = plainFields(request);
    reply.array(end - first);
    for (let index = first; index < end; index++) {
      if (!hasField(context, hash, index)) reply.integer(NO_FIELD);
      else reply.integer(hash.expiry === 0 ? NO_EXPIRY : shownTime(context, hash.expiry, form));
    }
  };

function hpersist(context: CommandContext): void {
  const { request, reply } = context;
  const hash = hashOf(context);
  if (hash === undefined) return;
  const { first, end } = plainFields(request);
  let isChanged = false;
  reply.array(end - first);
  for (let index = first; index < end; index++) {
    if (!hasField(context, hash, index)) reply.integer(NO_FIELD);
    else if (hash.expiry === 0) reply.integer(NO_EXPIRY);
    else {
      hash.setExpiry(0);
      reply.integer(CHANGED);
      context.server.keyObserver.noteField(context.request, index);
      isChanged = true;
    }
  }
  if (isChanged) saveExpiry(context, hash, 0);
}

interface AccessOptions {
  readonly fields: Fields;
  /** The fields' new expiry; 0: none; undefined: they keep theirs. */
  readonly expiry: number | undefined;
  /** True for FXX, false for FNX. */
  readonly mustExist: boolean | undefined;
  /** True for XX, false for NX, which Valkey has. */
  readonly keyMustExist: boolean | undefined;
}

/** Reads the arguments of HGETEX or HSETEX. */
function accessOptions(context: CommandContext, command: "hgetex" | "hsetex"): AccessOptions {
  const { request } = context;
  const isSet = command === "hsetex";
  const timeless = isSet ? "keepttl" : "persist";
  let expiry = isSet ? 0 : undefined;
  let hasExpiryOption = false;
  let mustExist: boolean | undefined;
  let keyMustExist: boolean | undefined;
  const readCount = (index: number): number => {
    if (index === request.count) refuse(`wrong number of arguments for '${command}' command`);
    const count = integerArgument(request, index);
    return count > 0 ? count * (isSet ? 2 : 1) : refuse("invalid number of fields");
  };
  const readKeyCondition = (index: number): number => {
    if (!isWord(request, index, "xx") && !isWord(request, index, "nx")) return 0;
    if (keyMustExist !== undefined) refuse("Only one of XX or NX arguments can be specified");
    keyMustExist = isWord(request, index, "xx");
    return 1;
  };
  const readCondition = (index: number): number => {
    if (!isSet) return 0;
    if (!isWord(request, index, "fxx") && !isWord(request, index, "fnx"))
      return readKeyCondition(index);
    if (mustExist !== undefined) refuse("Only one of FXX or FNX arguments can be specified");
    mustExist = isWord(request, index, "fxx");
    return 1;
  };
  const fields = fieldsAmongOptions(request, 2, readCount, (index) => {
    const form = TIME_FORMS.find(([word]) => isWord(request, index, word))?.[1];
    if (form === undefined && !isWord(request, index, timeless)) return readCondition(index);
    if (hasExpiryOption)
      refuse(
        `Only one of EX, PX, EXAT, PXAT or ${timeless.toUpperCase()} arguments can be specified`,
      );
    hasExpiryOption = true;
    if (form === undefined) {
      expiry = isSet ? undefined : 0;
      return 1;
    }
    if (index + 1 === request.count) refuse("missing expire time");
    expiry = fieldTime(context, index + 1, form, command);
    return 2;
  });
  return { fields, expiry, mustExist, keyMustExist };
}

/** Replies the values of the fields, and gives them an expiry unless that is undefined. */
function getAndExpire(
  context: CommandContext,
  hash: Hash,
  { first, end }: Fields,
  expiry: number | undefined,
): void {
  const { reply } = context;
  let isChanged = false;
  reply.array(end - first);
  for (let index = first; index < end; index++) {
    if (!selectField(context, hash, index)) {
      reply.nullBulk();
      continue;
    }
    replyValue(context, hash);
    if (expiry === undefined || (expiry === 0 && hash.expiry === 0)) continue;
    applyExpiry(context, hash, expiry);
    context.server.keyObserver.noteField(context.request, index);
    isChanged = true;
  }
  if (isChanged) saveExpiry(context, hash, expiry!);
}

function hgetex(context: CommandContext): void {
  const hash = hashOf(context);
  if (hash === undefined) return;
  const { fields, expiry } = accessOptions(context, "hgetex");
  getAndExpire(context, hash, fields, expiry);
}

function hgetdel(context: CommandContext): void {
  const hash = hashOf(context);
  if (hash !== undefined) getAndExpire(context, hash, plainFields(context.request), LONG_AGO);
}

function hsetex(context: CommandContext): void {
  const { request, reply } = context;
  const { fields, expiry, mustExist, keyMustExist } = accessOptions(context, "hsetex");
  const hash = hashOf(context);
  if (hash === undefined) return;
  if (keyMustExist === !hash.exists) {
    reply.integer(0);
    return;
  }
  for (let index = fields.first; mustExist !== undefined && index < fields.end; index += 2) {
    if (hasField(context, hash, index) === mustExist) continue;
    reply.integer(0);
    return;
  }
  const { bytes, starts, ends } = request;
  for (let index = fields.first; index < fields.end; index += 2) {
    const exists = hasField(context, hash, index);
    context.server.keyObserver.noteField(context.request, index);
    const next = expiry ?? hash.expiry;
    if (!isPast(context, next)) hash.put(bytes, starts[index + 1]!, ends[index + 1]!, next);
    else if (exists) hash.remove();
  }
  if (expiry === undefined || expiry === 0) hash.save();
  else saveExpiry(context, hash, expiry);
  reply.integer(1);
}

export const HASH_EXPIRY_HANDLERS: Handlers = {
  hexpire: expire("hexpire", EX),
  hpexpire: expire("hpexpire", PX),
  hexpireat: expire("hexpireat", EXAT),
  hpexpireat: expire("hpexpireat", PXAT),
  httl: showExpiry(EX),
  hpttl: showExpiry(PX),
  hexpiretime: showExpiry(EXAT),
  hpexpiretime: showExpiry(PXAT),
  hpersist,
  hgetex,
  hsetex,
  hgetdel,
};
