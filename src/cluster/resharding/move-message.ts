/**
 * The messages between the writers of two replica sets about a move of slots. They are JSON; a piece has its records behind
 * it.
 *
 *     source ── ask ───► destination      asks for the status, and begins the import if there is none;
 *                                         `restart`: the source cannot continue the import with this checksum
 *            ── piece ─►                  records, and the place where the source continues after them
 *            ◄─ status ──                 what is committed at the destination
 *
 * A message may be lost, repeated or late. A destination takes a piece only if it follows the pieces that are there, by its
 * number and by the checksum over all pieces before it. So nothing is written twice and nothing is left out, even if the
 * source has a new writer. The piece must also lead to the checksum `after`.
 *
 * The fields of the window travel as JSON in a second part of an ask or a status.
 * A source has one piece under way unless a status grants more.
 */
import { z } from "zod";
import type { ResumePoint } from "../../store/log/slot-moves.ts";

const count = z.int().min(0);
const resume = z.discriminatedUnion("phase", [
  z.strictObject({ phase: z.literal("keys"), slot: count, cursor: count, index: count }),
  z.strictObject({ phase: z.literal("log"), index: count, skip: count }),
]);
const move = z.string().regex(/^[0-9a-f]{40}$/);

const schema = z.discriminatedUnion("type", [
  z.strictObject({ type: z.literal("ask"), move, restart: z.string().optional() }),
  z.strictObject({
    type: z.literal("piece"),
    move,
    number: count,
    before: z.string(),
    after: z.string(),
    resume,
    /** Only in the last piece: the source's clock after it had frozen the slots. */
    sourceClockMs: count.optional(),
    /** The format of the source's log. dkv 0.14.0 leaves it out up to format 2. */
    format: count.optional(),
    /** Only from a log with search indexes (store/slots/slot-snapshot.ts). */
    search: z.object({ stamp: count, hasWholePages: z.boolean() }).optional(),
  }),
  z.strictObject({
    type: z.literal("status"),
    move,
    state: z.enum(["importing", "complete", "over"]),
    /** While importing: the number of committed pieces, their checksum, and where the source continues. */
    pieces: count,
    chain: z.string(),
    resume: resume.optional(),
  }),
]);

/** The second part of an ask or a status. Unknown fields are ignored. */
const windowSchema = z.object({
  /** In an ask: the source understands `isWaiting`. */
  hasWindow: z.boolean().optional(),
  /** In a status: see DestinationStatus. */
  windowBytes: count.optional(),
  isWaiting: z.boolean().optional(),
});

export type MoveMessage = Readonly<z.infer<typeof schema> & z.infer<typeof windowSchema>>;
export type AskMessage = Extract<MoveMessage, { type: "ask" }>;
export type PieceMessage = Extract<MoveMessage, { type: "piece" }>;

/** What is committed at the destination. */
export interface DestinationStatus {
  /**
   * importing: records are arriving. complete: all have arrived, but the slots are not served yet. over: the move has been
   * decided, and the destination has done its part.
   */
  readonly state: "importing" | "complete" | "over";
  readonly pieces: number;
  readonly chain: string;
  readonly resume?: ResumePoint | undefined;
  /** The bytes that the source may have under way; undefined if the destination takes one piece at a time. */
  readonly windowBytes?: number | undefined;
  /** The next piece has arrived, and waits for its share of the destination's rate. */
  readonly isWaiting?: boolean | undefined;
}

/** Returns the two parts of a message. Only a piece has `records`. */
export function encodeMoveMessage(
  message: MoveMessage,
  records?: Uint8Array,
): [head: Buffer, second: Uint8Array | undefined] {
  const { hasWindow, windowBytes, isWaiting, ...head } = message;
  const second =
    message.type === "piece"
      ? records
      : Buffer.from(JSON.stringify({ hasWindow, windowBytes, isWaiting }));
  return [Buffer.from(JSON.stringify(head)), second];
}

/** Returns undefined if the parts are not a message of this version. */
export function decodeMoveMessage(head: Uint8Array, second?: Uint8Array): MoveMessage | undefined {
  const message = parse(schema, head);
  if (message === undefined || message.type === "piece" || second === undefined) return message;
  return { ...message, ...parse(windowSchema, second) };
}

function parse<T>(shape: z.ZodType<T>, bytes: Uint8Array): T | undefined {
  try {
    return shape.safeParse(JSON.parse(Buffer.from(bytes).toString())).data;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}
