/** The value of a SLOT_MOVES record: a list of moves as JSON, with no slot in two of them. store/log/slot-moves.ts says what they mean. */
import { z } from "zod";
import { SLOT_COUNT } from "../slots/slot.ts";

const count = z.int().min(0);
const slot = count.max(SLOT_COUNT - 1);
const ranges = z
  .array(z.strictObject({ start: slot, end: slot }))
  .min(1)
  .readonly();

/** Where the source goes on: in its keys by position, or in its log behind a frame and some records of the next one. */
export const resumePointSchema = z.discriminatedUnion("phase", [
  z.strictObject({ phase: z.literal("keys"), slot, cursor: count, index: count }),
  z.strictObject({ phase: z.literal("log"), index: count, skip: count }),
]);

export const frozenSchema = z.strictObject({
  kind: z.literal("frozen"),
  id: z.string(),
  /** Both ends included, as in documents. */
  slots: ranges,
});

export const importingSchema = z.strictObject({
  kind: z.literal("importing"),
  id: z.string(),
  slots: ranges,
  /** Pieces that have been written here, and pieceChain() of all of them in order. */
  pieces: count,
  chain: z.string(),
  /** Undefined before the first piece. */
  resume: resumePointSchema.optional(),
  /** Of the source, when everything up to its freeze is here: the log's clock must not be less when the slot opens. */
  sourceClockMs: count.optional(),
  /** Versions of chunked values that are not whole yet: what they were at the source, what they are here. */
  versions: z.array(z.tuple([count, count])),
});

export const leftSchema = z.strictObject({
  kind: z.literal("left"),
  id: z.literal("left"),
  slots: ranges,
});

const slotMoves = z.array(
  z.discriminatedUnion("kind", [frozenSchema, importingSchema, leftSchema]),
);

/** Returns the moves, or the reason why the bytes are none. */
export function parseSlotMoves(bytes: Uint8Array): z.infer<typeof slotMoves> | string {
  let json: unknown;
  try {
    json = JSON.parse(Buffer.from(bytes).toString());
  } catch {
    return "the record of moving slots is not JSON";
  }
  const result = slotMoves.safeParse(json);
  if (!result.success) return `the record of moving slots: ${z.prettifyError(result.error)}`;
  const held = new Uint8Array(SLOT_COUNT);
  for (const { start, end } of result.data.flatMap((move) => move.slots)) {
    if (held.subarray(start, end + 1).includes(1))
      return "the record of moving slots has a slot in two moves";
    held.fill(1, start, end + 1);
  }
  return result.data;
}
