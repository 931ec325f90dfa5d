/**
 * Compares sketches by all that two servers have in common after the same commands. For cuckoo filters and count-min sketches
 * that is each byte. The counters of a Top-K depend on chance, and the nodes of a t-digest on when it was read.
 */
import { crc32 } from "node:zlib";
import type { ByteBudget } from "../../base/memory/byte-budget.ts";
import {
  COUNT_MIN_TYPE,
  CUCKOO_TYPE,
  DIGEST_TYPE,
  type SketchType,
  TOP_K_TYPE,
} from "../../base/record/data-types.ts";
import {
  CELL_BYTES,
  COUNTER_BYTES,
  type CountMinField,
  type DigestField,
  decodeNodes,
  heapStart,
  type SketchShape,
  type TopKField,
  totalOf,
  weightOf,
} from "../../base/record/sketch-shape.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { UnheldValue } from "../../rdb/obstacles.ts";
import { readPayload } from "../../rdb/rdb-values.ts";
import { mapOf } from "../client/reply-value.ts";
import { type RemoteValue, ValueChanged } from "../remote/remote-value.ts";
import { CHUNK_BYTES_MAX, compareBits, holding } from "./compare-modules.ts";
import { type Difference, differs } from "./difference.ts";

type Sides = readonly [source: RemoteValue, target: RemoteValue];
type Figures = Readonly<Record<string, unknown>>;
type AnyShape = SketchShape<CountMinField | TopKField | DigestField>;
type DumpedType = Exclude<SketchType, typeof CUCKOO_TYPE>;

/** A longer sketch is not read: it would be in memory whole, at both servers and here. */
export const DUMPED_BYTES_MAX = 256 << 20;
const MEAN = "mean, as a share of the largest sample";
const MEAN_TOLERANCE = 1e-9;

const FIGURES: Readonly<Record<DumpedType, (shape: AnyShape, body: Buffer) => Figures>> = {
  [COUNT_MIN_TYPE]: (shape, body) => ({
    width: shape.width,
    depth: shape.depth,
    count: totalOf(shape),
    "checksum of the counters": crc32(body),
  }),
  [TOP_K_TYPE]: (shape, body) => {
    const { k, width, depth, decay } = shape;
    const used = new Uint8Array(heapStart(shape) / CELL_BYTES).map((_, cell) =>
      Math.sign(body.readUInt32LE(cell * CELL_BYTES + COUNTER_BYTES)),
    );
    return { k, width, depth, decay, "checksum of the cells in use": crc32(used) };
  },
  [DIGEST_TYPE]: (shape, body) => {
    const { compression, min, max } = shape;
    const observations = weightOf(shape);
    const largest = Math.max(-min, max) || 1;
    const sum = decodeNodes(body).reduce(
      (all, { mean, weight }) => all + (mean / largest) * weight,
      0,
    );
    return {
      compression,
      observations,
      ...(observations > 0 && { min, max, [MEAN]: sum / observations }),
    };
  },
};

async function figuresOf(side: RemoteValue, type: DumpedType): Promise<Figures> {
  const payload = await side.read("DUMP");
  const pieces: Buffer[] = [];
  try {
    const value =
      payload === null ? undefined : readPayload(Buffer.from(payload as string, "latin1"));
    for (const part of value?.type === "sketch" ? value.elements : []) {
      if (part.kind === "bits") pieces.push(Buffer.from(part.bytes));
      else if (part.of.type === type)
        return FIGURES[type](part.shape as AnyShape, Buffer.concat(pieces));
    }
  } catch (error) {
    const unheld = new UnheldValue({ kind: "modules", reason: "a sketch of this format or size" });
    throw error instanceof CommandError ? unheld : error;
  }
  throw new ValueChanged();
}

async function cuckooFigures(side: RemoteValue): Promise<Figures> {
  // The size counts structures that differ between releases.
  return { ...Object.fromEntries(mapOf(await side.read("CF.INFO"))), Size: undefined };
}

export async function compareSketches(
  sides: Sides,
  type: SketchType,
  budget: ByteBudget,
): Promise<Difference | undefined> {
  const [a, b] = await Promise.all([sides[0].weigh(), sides[1].weigh()]);
  const isCuckoo = type === CUCKOO_TYPE;
  const bytes = Math.min(Math.max(a.bytes, b.bytes), isCuckoo ? CHUNK_BYTES_MAX : Infinity);
  if (bytes > DUMPED_BYTES_MAX)
    return differs("opaque", "size of a sketch too large to read", a.bytes, b.bytes);
  return holding(budget, bytes, async () => {
    const [ours, theirs] = await Promise.all(
      sides.map((side) => (isCuckoo ? cuckooFigures(side) : figuresOf(side, type))),
    );
    for (const [name, figure] of Object.entries(ours!)) {
      const other = theirs![name];
      const isClose = name === MEAN && Math.abs(Number(figure) - Number(other)) <= MEAN_TOLERANCE;
      if (figure !== other && !isClose)
        return differs("contents", name.toLowerCase(), `${figure}`, `${other}`);
    }
    return isCuckoo ? compareBits(sides, "CF") : undefined;
  });
}
