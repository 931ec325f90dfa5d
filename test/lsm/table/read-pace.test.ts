/** The choice between a synchronous read, a probe of the page cache, and a direct read. */
import { expect, test } from "bun:test";
import { ReadPace, ReadWay } from "../../../src/lsm/table/read-pace.ts";

function paceOf(tableBytes) {
  const pace = new ReadPace({ nowMicros: () => 0, slowReadMicros: 1000, directBytesMin: 100 });
  pace.tableBytes = tableBytes;
  return pace;
}

/** Returns how many of 1,000 lookups probe, after as many others. */
function probesOf(pace, isHit) {
  let count = 0;
  for (let lookup = 0; lookup < 2000; lookup++) {
    if (pace.choose(true) !== ReadWay.PROBE) continue;
    pace.noteProbe(isHit);
    if (lookup >= 1000) count++;
  }
  return count;
}

test("lookups pass a page cache that misses, and return once it hits", () => {
  const pace = paceOf(101);
  expect(probesOf(pace, false)).toBeWithin(10, 50);
  expect(pace.choose(false)).toBe(ReadWay.PROBE);
  expect(probesOf(pace, true)).toBe(1000);
});

test("lookups fill a page cache that could hold the tables", () => {
  expect(probesOf(paceOf(100), false)).toBe(1000);
});

test.each([{ allowanceMicros: 1 }, { isUrgent: () => true }])(
  "a unit that cannot wait reads synchronously, also from a slow disk: %p",
  (state) => {
    const pace = paceOf(101);
    pace.note(-1e6);
    expect(Object.assign(pace, state).choose(true)).toBe(ReadWay.SYNC);
  },
);

test.each([{ loneReads: 2 }, { waitCount: 8 }])(
  "a unit reads synchronously only from a fast disk: %p",
  (state) => {
    const pace = Object.assign(paceOf(0), state);
    expect(pace.choose(true)).toBe(ReadWay.SYNC);
    pace.note(-1e6);
    expect(pace.choose(true)).toBe(ReadWay.PROBE);
  },
);

test("the pipeline of a lone client waits after its first reads", () => {
  const pace = Object.assign(paceOf(0), { loneReads: 1 });
  expect([pace.choose(true), pace.choose(true)]).toEqual([ReadWay.SYNC, ReadWay.PROBE]);
});
