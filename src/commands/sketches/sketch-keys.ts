/** Opens, creates, loads and describes sketches of any kind. */
import { isSketchType } from "../../base/record/data-types.ts";
import {
  isSoundShape,
  readShape,
  SKETCH_KINDS,
  type SketchKind,
  type SketchShape,
  shapeBytesOf,
} from "../../base/record/sketch-shape.ts";
import { formatShortest } from "../../base/text/double.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { Sketch } from "../../store/types/sketches/sketch.ts";
import { selectCollection } from "../shared/collection-arguments.ts";
import { countLookup } from "../shared/lookups.ts";
import { bytesAt, integerOf, refuse } from "../shared/module-arguments.ts";

const LOADED_BYTES = 32 * 1024;
const BAD_DATA = "ERR received bad data";

/** Makes each handler begin with its first key selected. */
export function withSelectedKey(handlers: Readonly<Record<string, Handler>>): Handlers {
  return Object.fromEntries(
    Object.entries(handlers).map(([name, handler]) => [
      name,
      (context: CommandContext) => (selectCollection(context, 1) ? handler(context) : undefined),
    ]),
  );
}

export function openForRead<Field extends string>(
  context: CommandContext,
  kind: SketchKind<Field>,
  missing: string,
): Sketch<Field> {
  const sketch = context.store.sketches.open(kind);
  countLookup(context, sketch !== undefined);
  return sketch ?? refuse(missing);
}

export function refuseExisting({ store }: CommandContext, error: string): void {
  if (!store.findAny()) return;
  store.refuseLost();
  refuse(error);
}

export function refuseBeyondLimits(kind: SketchKind, shape: SketchShape): void {
  if (!isSoundShape(kind, shape)) refuse(`ERR ${kind.limits}. Choose a smaller size`);
}

/** Stores an empty sketch, and answers OK. */
export function createEmpty<Field extends string>(
  { store, reply }: CommandContext,
  kind: SketchKind<Field>,
  shape: SketchShape<Field>,
): void {
  refuseBeyondLimits(kind, shape);
  store.sketches.create(kind, shape).save();
  reply.ok();
}

/** Returns a result for each argument after the key. */
export function* mapItems<T>(
  { request }: CommandContext,
  visit: (item: Uint8Array) => Steps<T>,
): Steps<T[]> {
  const results: T[] = [];
  for (let at = 2; at < request.count; at++) results.push(yield* visit(bytesAt(request, at)));
  return results;
}

export function replyIntegers({ reply }: CommandContext, values: readonly number[]): void {
  reply.array(values.length);
  for (const value of values) reply.integer(value);
}

export function replyBooleans({ reply }: CommandContext, values: readonly boolean[]): void {
  reply.array(values.length);
  for (const value of values) reply.boolean(value);
}

export const doubleText = (value: number): string =>
  Number.isNaN(value) ? "nan" : formatShortest(value);

/** A string is the text of a double. */
export function replyFigures(
  { reply }: CommandContext,
  figures: Readonly<Record<string, number | bigint | string>>,
): void {
  const entries = Object.entries(figures);
  reply.map(entries.length);
  for (const [title, figure] of entries) {
    reply.simple(title);
    if (typeof figure === "string") reply.double(figure);
    else if (typeof figure === "number") reply.integer(figure);
    else reply.bigInteger(figure);
  }
}

/** Writes a range of the body, and answers OK. */
export function* loadBytes(
  { reply }: CommandContext,
  sketch: Sketch,
  offset: number,
  bytes: Uint8Array,
): Steps {
  for (let at = 0; at < bytes.length; at += LOADED_BYTES) {
    sketch.write(offset + at, bytes.subarray(at, at + LOADED_BYTES));
    yield* sketch.pause();
  }
  sketch.save();
  reply.ok();
}

/** CF._LOAD key type offset data: imports a sketch of any kind that is too large for RESTORE. Offset −1 has the stored shape. */
export function* loadStored(context: CommandContext): Steps {
  const { request, store } = context;
  const type = Buffer.from(bytesAt(request, 2).subarray(0, 16)).toString();
  const kind = isSketchType(type) ? SKETCH_KINDS[type] : refuse(BAD_DATA);
  const offset = integerOf(request, 3, BAD_DATA);
  const data = bytesAt(request, 4);
  const sketch = store.sketches.open(kind);
  if (sketch === undefined) {
    if (offset !== -1 || data.length !== shapeBytesOf(kind)) refuse(BAD_DATA);
    return createEmpty(context, kind, readShape(kind, Buffer.from(data), 0));
  }
  if (offset < 0 || offset + data.length > sketch.bodyBytes) refuse(BAD_DATA);
  yield* loadBytes(context, sketch, offset, data);
}
