/**
 * Power fails at any moment: whatever the disk may then hold, the store opens and shows all that was acknowledged.
 * DKV_CRASH_STATES sets how many states are checked; campaign.ts checks many more.
 */
import { expect, test } from "bun:test";
import { PatchCounts } from "../support/patch-counts.ts";
import { runCrashStates } from "./crash-run.ts";
import { StoreSession } from "./store-session.ts";

const STATES = Number(process.env["DKV_CRASH_STATES"] ?? 1000);
const FIRST_SEED = 1;
const SEEDS = 15;
/** Of an average trace, this many of the states are wanted. */
const TRACE_STATES = 1500;

test("Store opens on every disk that a crash may leave", async () => {
  using counts = new PatchCounts();
  let checked = 0;
  const { wideUnits, heldUnits } = StoreSession;
  const each = Math.ceil(STATES / SEEDS);
  for (let seed = FIRST_SEED; checked < STATES; seed++) {
    checked += await runCrashStates({
      seed,
      statesMax: each,
      pointShare: Math.min(1, each / TRACE_STATES),
    });
  }
  expect(checked).toBeGreaterThanOrEqual(STATES);
  expect(counts.replayedEdits).toBeGreaterThan(0);
  expect(StoreSession.wideUnits).toBeGreaterThan(wideUnits);
  expect(StoreSession.heldUnits).toBeGreaterThan(heldUnits);
});
