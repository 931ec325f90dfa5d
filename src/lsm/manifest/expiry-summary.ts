/** How many records in tables carry an expiry, and when they expire, as the properties of tables tell it. */
import { SPACE_COUNT, spaceOfSlot } from "../../base/slots/database.ts";
import { slotOfPosition } from "../keys/order-key.ts";
import { piecesOf } from "./level-pieces.ts";
import { EXPIRY_QUANTILES, type TableMeta, type VersionState } from "./version-edit.ts";

/** By key space. */
export interface ExpirySummary {
  /** Records that have not expired; older versions of a key that another table overwrites included. */
  readonly keys: Float64Array;
  /** Sum of the milliseconds that they have left. */
  readonly leftMs: Float64Array;
}

/** The sums of a piece at `atMs`. No quantile lies between `fromMs` and `untilMs`. */
interface PieceSums {
  readonly atMs: number;
  readonly fromMs: number;
  readonly untilMs: number;
  readonly bySpace: ReadonlyMap<number, { keys: number; leftMs: number }>;
}

const known = new WeakMap<readonly TableMeta[], PieceSums>();

export function summarizeExpiry(levels: VersionState["levels"], nowMs: number): ExpirySummary {
  const [keys, leftMs] = [new Float64Array(SPACE_COUNT), new Float64Array(SPACE_COUNT)];
  for (const piece of levels.flatMap(piecesOf)) {
    let sums = known.get(piece);
    if (sums === undefined || nowMs < sums.fromMs || nowMs >= sums.untilMs) {
      sums = sumsOf(piece, nowMs);
      known.set(piece, sums);
    }
    for (const [space, sum] of sums.bySpace) {
      keys[space]! += sum.keys;
      leftMs[space]! += sum.leftMs - sum.keys * (nowMs - sums.atMs);
    }
  }
  return { keys: keys.map(Math.round), leftMs };
}

function sumsOf(tables: readonly TableMeta[], nowMs: number): PieceSums {
  const bySpace = new Map<number, { keys: number; leftMs: number }>();
  let [fromMs, untilMs] = [0, Number.POSITIVE_INFINITY];
  for (const table of tables) {
    if (table.expiringCount === 0) continue;
    const space = spaceOfSlot(slotOfPosition(table.minPosition));
    const sum = bySpace.get(space) ?? { keys: 0, leftMs: 0 };
    bySpace.set(space, sum);
    const share = table.expiringCount / EXPIRY_QUANTILES;
    for (const expiry of table.expiryQuantiles) {
      if (expiry <= nowMs) {
        fromMs = Math.max(fromMs, expiry);
        continue;
      }
      untilMs = Math.min(untilMs, expiry);
      sum.keys += share;
      sum.leftMs += share * (expiry - nowMs);
    }
  }
  return { atMs: nowMs, fromMs, untilMs, bySpace };
}
