/** Reads the state of a store as of the end of its log. A replica has applied only the frames that it knows to be committed. */
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { rangesOf } from "../../base/slots/slot-ranges.ts";
import { replaySlots } from "../../store/slots/frame-steps.ts";
import type { StoreLog } from "../member/store-log.ts";
import { EpochTable } from "../replication/epoch-table.ts";
import type { NodeReport } from "./node-report.ts";

const READ_BYTES = 1024 * 1024;

export type LogEnd = Pick<NodeReport, "last" | "slotMoves" | "slotsWithKeys">;

/** Returns undefined if the log has changed so much meanwhile that its frames are gone. */
export async function readLogEnd(log: StoreLog): Promise<LogEnd | undefined> {
  const { store } = log;
  const counts = await store.databases.countBySlot();
  const hasKeys = Uint8Array.from(counts.subarray(0, SLOT_COUNT), (count) => Number(count > 0));
  const { runs, last } = log.standing;
  let slotMoves = store.slots.moves.all;
  for (let next = (store.replica?.appliedIndex ?? last) + 1; next <= last;) {
    const frames = await log.readFrames(next, last, READ_BYTES);
    if (frames === undefined || log.store !== store) return undefined;
    slotMoves = replaySlots(frames.bytes, hasKeys) ?? slotMoves;
    next = frames.last + 1;
  }
  return { last: new EpochTable(runs, last).last, slotMoves, slotsWithKeys: rangesOf(hasKeys) };
}
