/** The commands of vector sets that work on names and single elements. */
import { dequantize } from "../../base/vectors/quantization.ts";
import {
  elementExcess,
  QUANTIZATION_NAMES,
  Quantization,
  type VectorElement,
} from "../../base/vectors/set-shape.ts";
import { integerArgument, isWord } from "../../execution/arguments.ts";
import type { CommandContext, Handler, HandlerResult, Handlers } from "../../execution/handler.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import { reselect, selectCollection } from "../shared/collection-arguments.ts";
import { replyRange } from "../shared/long-replies.ts";
import { distinctBelow, randomNumbers } from "../shared/random.ts";
import { vadd } from "./vadd.ts";
import {
  bytesAt,
  openForRead,
  refuse,
  replyAttributes,
  replyNumber,
  wrongArity,
} from "./vector-arguments.ts";
import { vlinks, vsim } from "./vsim.ts";

/** The least that a drawn name takes: its rank, and an empty string in the reply. */
const DRAW_BYTES = 10;

function vrem(context: CommandContext): void {
  const { store, request, reply } = context;
  const set = store.vectorSet.open();
  const number = set.numberOf(bytesAt(request, 2));
  if (number !== undefined && set.count === 1) {
    reselect(context, 1);
    store.remove();
  } else if (number !== undefined) {
    indexesOf(store).vectorSets.ofOpenSet().remove(number);
    set.save();
  }
  reply.boolean(number !== undefined);
}

function vsetattr({ store, request, reply }: CommandContext): void {
  const set = store.vectorSet.open();
  const number = set.numberOf(bytesAt(request, 2));
  if (number !== undefined) {
    const old = set.element(number);
    const element = { ...old, attributes: bytesAt(request, 3) };
    const excess = elementExcess(element);
    if (excess !== undefined) refuse(excess);
    set.replace(number, element, old);
    set.save();
  }
  reply.boolean(number !== undefined);
}

function namedElement(context: CommandContext): VectorElement | undefined {
  const set = openForRead(context);
  const number = set.numberOf(bytesAt(context.request, 2));
  return number === undefined ? undefined : set.element(number);
}

function vemb(context: CommandContext): void {
  const { store, request, reply } = context;
  for (let at = 3; at < request.count; at++)
    if (!isWord(request, at, "raw")) refuse("ERR invalid option");
  const element = namedElement(context);
  const { shape } = store.vectorSet;
  if (element === undefined) reply.nullBulk();
  else if (request.count === 3) {
    reply.array(shape.dimensions);
    for (const value of dequantize(shape, element)) replyNumber(reply, value);
  } else {
    const hasRange = shape.quantization === Quantization.INT8;
    reply.array(hasRange ? 4 : 3);
    reply.simple(QUANTIZATION_NAMES[shape.quantization]!);
    reply.bulkBytes(element.vector);
    replyNumber(reply, element.norm);
    if (hasRange) replyNumber(reply, element.range);
  }
}

function vdim(context: CommandContext): void {
  const set = openForRead(context);
  if (!set.exists) refuse("ERR key does not exist");
  context.reply.integer(set.shape.dimensions);
}

function vinfo(context: CommandContext): void {
  const { reply } = context;
  const { exists, shape, root } = openForRead(context);
  if (!exists) {
    reply.nullArray();
    return;
  }
  const figures = Object.entries({
    "hnsw-m": shape.links,
    "vector-dim": shape.dimensions,
    "projection-input-dim": shape.inputDimensions,
    size: root.count,
    "max-level": 0,
    "attributes-count": root.attributesCount,
    "vset-uid": 0,
    "hnsw-max-node-uid": root.addedCount,
  });
  reply.map(1 + figures.length);
  reply.simple("quant-type");
  reply.simple(QUANTIZATION_NAMES[shape.quantization]!);
  for (const [name, figure] of figures) {
    reply.simple(name);
    reply.integer(figure);
  }
}

/** Replies `count` names of the open set. */
function replyNames(
  context: CommandContext,
  count: number,
  rankAt: (index: number) => number,
): HandlerResult {
  const set = context.store.vectorSet;
  context.reply.array(count);
  if (count === 0) return;
  return replyRange(context, set, {
    from: 0,
    to: count,
    open: () => set.open(),
    write: (reply, names, index) => reply.bulkBytes(names.nameAt(rankAt(index))),
  });
}

function vrandmember(context: CommandContext): HandlerResult {
  const { request, reply } = context;
  if (request.count > 3) refuse(wrongArity("VRANDMEMBER"));
  const count = request.count === 3 ? integerArgument(request, 2) : undefined;
  if (Number.isNaN(count)) refuse("ERR COUNT value is not an integer");
  if (count === 0) return reply.array(0);
  const set = openForRead(context);
  if (!set.exists) return count === undefined ? reply.nullBulk() : reply.array(0);
  const random = randomNumbers(context);
  const draw = () => Math.floor(random() * set.count);
  if (count === undefined) return reply.bulkBytes(set.nameAt(draw()));
  if (count >= set.count) return replyNames(context, set.count, (index) => index);
  reply.expect(Math.abs(count) * DRAW_BYTES);
  const ranks =
    count > 0 ? distinctBelow(context, set.count, count) : new Uint32Array(-count).map(draw);
  return replyNames(context, ranks.length, (index) => ranks[index]!);
}

function boundOf(bytes: Buffer, which: "start" | "end"): { sign: string; name: Buffer } {
  const sign = bytes.toString("latin1", 0, 1);
  if (!(bytes.length > 1 ? ["[", "("] : ["-", "+"]).includes(sign))
    refuse(`ERR invalid ${which} range format`);
  return { sign, name: bytes.subarray(1) };
}

function vrange(context: CommandContext): HandlerResult {
  const { request, reply } = context;
  if (request.count > 5) refuse(wrongArity("VRANGE"));
  const limit = request.count === 5 ? integerArgument(request, 4) : -1;
  if (Number.isNaN(limit)) refuse("ERR invalid COUNT value");
  const start = boundOf(bytesAt(request, 2), "start");
  const end = boundOf(bytesAt(request, 3), "end");
  if (start.sign === "+" || end.sign === "-")
    refuse("ERR '-' can only be used as first argument, '+' only as second");
  const set = openForRead(context);
  if (!set.exists) return reply.array(0);
  const from = set.rankOf(start.name, start.sign === "(");
  const to = end.sign === "+" ? set.count : set.rankOf(end.name, end.sign === "[");
  const count = Math.max(0, to - from);
  return replyNames(context, limit < 0 ? count : Math.min(count, limit), (index) => from + index);
}

const withKey =
  (handler: Handler): Handler =>
  (context) =>
    selectCollection(context, 1) ? handler(context) : undefined;

export const VECTOR_SET_HANDLERS: Handlers = {
  vadd,
  vcard: withKey((context) => context.reply.integer(openForRead(context).count)),
  vdim: withKey(vdim),
  vemb: withKey(vemb),
  vgetattr: withKey((context) => replyAttributes(context.reply, namedElement(context)?.attributes)),
  vinfo: withKey(vinfo),
  vismember: withKey((context) =>
    context.reply.boolean(openForRead(context).numberOf(bytesAt(context.request, 2)) !== undefined),
  ),
  vlinks,
  vrandmember: withKey(vrandmember),
  vrange: withKey(vrange),
  vrem: withKey(vrem),
  vsetattr: withKey(vsetattr),
  vsim,
};
