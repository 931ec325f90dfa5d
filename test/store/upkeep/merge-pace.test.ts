import { expect, test } from "bun:test";
import { BYTES_PER_SECOND_MIN, MergePace } from "../../../src/store/upkeep/merge-pace.ts";

test.each([0, 0.3])(
  "MergePace recovers in seconds once the pressure has fallen to %p",
  (pressure) => {
    const pace = new MergePace();
    const debt = { pendingBytes: 1e9, isMerging: false, mergedBytes: 0, bytesPerLogByte: 1 };
    pace.look({ ...debt, pressure: 1000 }, 1, 0);
    expect(pace.bytesPerSecond).toBe(BYTES_PER_SECOND_MIN);
    for (let second = 0; second < 30; second++)
      pace.look({ ...debt, pressure: 1000 }, 1, pace.bytesPerSecond);
    for (let second = 0; second < 10; second++)
      pace.look({ ...debt, pressure }, 1, Math.min(1e8, pace.bytesPerSecond));
    expect(pace.bytesPerSecond).toBeGreaterThan(1e7);
  },
);
