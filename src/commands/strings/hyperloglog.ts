/** PFADD, PFCOUNT and PFMERGE (https://redis.io/docs/latest/commands/?group=hyperloglog). */

import { CommandError } from "../../base/reply-errors.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { collectionKeysFit, reselect, selectCollection } from "../shared/collection-arguments.ts";
import { estimateOf, HyperLogLog } from "./hyperloglog-registers.ts";

const NOT_ONE = new CommandError("WRONGTYPE Key is not a valid HyperLogLog string value.");
const DAMAGED = new CommandError("INVALIDOBJ Corrupted HLL object detected");
const SPARSE_BYTES_MAX = 3000;

/** Returns the selected key's value, or undefined if the key does not exist. */
const currentValue = ({ store }: CommandContext): HyperLogLog | undefined => {
  if (!store.find()) return undefined;
  const value = HyperLogLog.read(store.strings.copy(), SPARSE_BYTES_MAX);
  if (value === undefined) throw NOT_ONE;
  return value;
};

const save = ({ store }: CommandContext, { bytes }: HyperLogLog, expiry: number): void => {
  store.strings.put(bytes, 0, bytes.length, expiry);
};

const pfadd = (context: CommandContext): void => {
  if (!selectCollection(context, 1)) return;
  const { store, request, reply } = context;
  const old = currentValue(context);
  const expiry = old === undefined ? 0 : store.found.expiry;
  const value = old ?? HyperLogLog.empty(SPARSE_BYTES_MAX);
  const oldLength = old?.bytes.length;
  let isChanged = old === undefined;
  for (let index = 2; index < request.count; index++) {
    const { bytes, starts, ends } = request;
    const hasChanged = value.add(Buffer.from(bytes.subarray(starts[index]!, ends[index]!)));
    if (hasChanged === undefined) throw DAMAGED;
    isChanged ||= hasChanged;
  }
  if (isChanged) {
    value.cached = undefined;
    // A transaction then writes the record once.
    if (value.bytes.length === oldLength)
      store.strings.patch(store.find(), 0, value.bytes, 0, oldLength);
    else save(context, value, expiry);
  }
  reply.integer(isChanged ? 1 : 0);
};

/** Returns the maximum of each register over the keys at arguments [first, end). */
const mergedRegisters = (context: CommandContext, first: number, end: number) => {
  const merged = new Uint8Array(1 << 14);
  let isDense = false;
  for (let index = first; index < end; index++) {
    reselect(context, index);
    const value = currentValue(context);
    if (value === undefined) continue;
    isDense ||= value.isDense;
    const registers = value.registers();
    if (registers === undefined) throw DAMAGED;
    for (let at = 0; at < registers.length; at++)
      if (registers[at]! > merged[at]!) merged[at] = registers[at]!;
  }
  return { merged, isDense };
};

const pfcount = (context: CommandContext): void => {
  const { request, reply } = context;
  if (!collectionKeysFit(context, 1, request.count)) return;
  if (request.count > 2) {
    reply.bigInteger(estimateOf(mergedRegisters(context, 1, request.count).merged));
    return;
  }
  reselect(context, 1);
  const value = currentValue(context);
  if (value === undefined) {
    reply.integer(0);
    return;
  }
  const registers = value.cached === undefined ? value.registers() : undefined;
  if (value.cached === undefined && registers === undefined) throw DAMAGED;
  // Redis stores the estimate in the value. dkv does not: PFCOUNT is a read, and writes nothing.
  const estimate = value.cached ?? estimateOf(registers!);
  reply.bigInteger(estimate);
};

const pfmerge = (context: CommandContext): void => {
  const { store, request, reply } = context;
  if (!collectionKeysFit(context, 1, request.count)) return;
  const { merged, isDense } = mergedRegisters(context, 1, request.count);
  reselect(context, 1);
  const old = currentValue(context);
  const expiry = old === undefined ? 0 : store.found.expiry;
  const value = old ?? HyperLogLog.empty(SPARSE_BYTES_MAX);
  if (isDense && !value.makeDense()) throw DAMAGED;
  for (const [index, register] of merged.entries())
    if (register !== 0 && value.raise(index, register) === undefined) throw DAMAGED;
  value.cached = undefined;
  save(context, value, expiry);
  reply.ok();
};

export const HYPERLOGLOG_HANDLERS: Handlers = { pfadd, pfcount, pfmerge };
