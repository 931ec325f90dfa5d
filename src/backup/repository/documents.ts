/** The JSON texts in a repository's objects (format.ts), and the content of a base. A reader ignores fields that it does not know. */
import { z } from "zod";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { DamagedObjectError, PIECE_BYTES_MAX } from "./format.ts";
import { PIECE_ID } from "./names.ts";

const LENGTH_BYTES = 4;

const list = <T extends z.ZodType>(element: T) => z.array(element).readonly();
const count = z.int().min(0);
const slot = count.max(SLOT_COUNT - 1);
/** Both ends included. */
const slots = list(z.object({ start: slot, end: slot }));
const moveStates = list(
  z.object({ kind: z.enum(["frozen", "importing", "left"]), id: z.string(), slots }),
);

export const historySchema = z.object({
  id: z.string(),
  createdMs: count,
  isCluster: z.boolean(),
  /** As IDENTITY has it: two signed words. */
  hashSeed: z.tuple([z.int32(), z.int32()]).readonly(),
  slotHash: z.enum(["crc32", "crc16"]),
  /** The history and the moment from which the data was restored. */
  origin: z.object({ history: z.string(), timeMs: count }).optional(),
});

export const layoutSchema = z.object({
  mode: z.enum(["server", "plain", "sharded"]),
  databases: count.optional(),
  /** The size that a cluster has fixed for the segments of all its logs. */
  segmentBytes: count.optional(),
  /** The sets that are not retired. */
  sets: list(
    z.object({
      id: z.string(),
      slots,
      replicationFactor: count.optional(),
      writeQuorum: count.optional(),
    }),
  ),
  /** Names and rules, as in the file USERS. Missing if no users are stored. */
  users: list(z.tuple([z.string(), z.string()]).readonly()).optional(),
});

export const seenSchema = z.object({
  /** The line has the frames up to this index, and the log had no later one at `timeMs`. */
  index: count,
  timeMs: count,
  /** The `index` of the line's newest base, by which verify notices that it is missing. */
  baseIndex: count.optional(),
  /** The bytes of frames since that base, before compression. They tell the next writer when a base is due. */
  logBytes: count.optional(),
});

export const flushesSchema = list(
  z.object({
    index: count,
    clockMs: count,
    /** Empty if a later SWAPDB has hidden the numbers. FLUSHALL shows as [0] where no other database was ever used. */
    databases: z.union([z.literal("all"), list(count)]),
  }),
);

/** Each step has all moves of the set after its frame. A step may repeat the one before it. */
export const movesSchema = list(z.object({ index: count, clockMs: count, moves: moveStates }));

/** The content of a log object whose frames are in parts. */
export const partsSchema = z.object({ bytes: count.max(2 ** 32) });

const pieceSchema = z.object({ id: z.string().regex(PIECE_ID), bytes: count.max(PIECE_BYTES_MAX) });

const baseSchema = z.object({
  /** The format of the directory (base/record/formats.ts). */
  format: count,
  segmentBytes: count,
  /** The epochs of all frames up to the base's. */
  runs: list(z.object({ epoch: count, first: count })),
  /** In the order of the manifest. A table is its pieces, one after the other. */
  tables: list(
    z.object({ name: z.string().regex(/^\d+\.table$/), bytes: count, pieces: list(pieceSchema) }),
  ),
  /** The bytes of the segment after those in the base's own object. */
  segmentRest: list(pieceSchema).optional(),
  /** The slots that a set of a cluster owned, and its moves, after the frame `index`. */
  slots: z.object({ index: count, owned: slots, moves: moveStates }).optional(),
  /** The system's time when the base was taken. The log's clock may be ahead of it. */
  wallMs: count.optional(),
  manifestBytes: count,
});

export type BackupHistory = Readonly<z.infer<typeof historySchema>>;
export type BackupLayout = Readonly<z.infer<typeof layoutSchema>>;
export type SeenMark = Readonly<z.infer<typeof seenSchema>>;
export type ArchivedFlush = z.infer<typeof flushesSchema>[number];
export type ArchivedMoveStep = z.infer<typeof movesSchema>[number];
export type TablePiece = Readonly<z.infer<typeof pieceSchema>>;
export type BaseTable = z.infer<typeof baseSchema>["tables"][number];

/** A checkpoint (store/directory/checkpoint.ts). The base of a log without a frame has no tables, and both files are empty. */
export interface BaseContent extends Readonly<Omit<z.infer<typeof baseSchema>, "manifestBytes">> {
  /** The file CHECKPOINT_MANIFEST. */
  readonly manifest: Uint8Array;
  /** The file CHECKPOINT_LOG: a segment's header and one frame. */
  readonly segment: Uint8Array;
}

/** Throws if a reader would refuse the value, which is a bug. Equal values give equal bytes. */
export function encodeJson<T>(schema: z.ZodType<T>, value: T): Buffer {
  return Buffer.from(JSON.stringify(schema.parse(value)));
}

/** Throws DamagedObjectError. */
export function decodeJson<T>(schema: z.ZodType<T>, name: string, content: Buffer): T {
  try {
    return schema.parse(JSON.parse(content.toString()));
  } catch {
    // The parser's message may quote the hash of a password.
  }
  throw new DamagedObjectError(name, "does not have the fields of its kind");
}

export function encodeBase({ manifest, segment, ...facts }: BaseContent): Buffer {
  const text = encodeJson(baseSchema, { ...facts, manifestBytes: manifest.length });
  const content = Buffer.concat([Buffer.alloc(LENGTH_BYTES), text, manifest, segment]);
  content.writeUInt32LE(text.length);
  return content;
}

/** Throws DamagedObjectError. */
export function decodeBase(name: string, content: Buffer): BaseContent {
  const textEnd = LENGTH_BYTES + (content.length < LENGTH_BYTES ? 0 : content.readUInt32LE());
  const text = content.subarray(LENGTH_BYTES, textEnd);
  const { manifestBytes, ...facts } = decodeJson(baseSchema, name, text);
  const manifestEnd = textEnd + manifestBytes;
  if (manifestEnd > content.length || !facts.tables.every(isWholeTable))
    throw new DamagedObjectError(name, "has lengths that do not add up");
  return {
    ...facts,
    manifest: content.subarray(textEnd, manifestEnd),
    segment: content.subarray(manifestEnd),
  };
}

export function isWholeTable({ bytes, pieces }: BaseTable): boolean {
  return pieces.reduce((sum, piece) => sum + piece.bytes, 0) === bytes;
}

export function piecesOf(base: Pick<BaseContent, "tables" | "segmentRest">): TablePiece[] {
  return [...base.tables.flatMap(({ pieces }) => pieces), ...(base.segmentRest ?? [])];
}
