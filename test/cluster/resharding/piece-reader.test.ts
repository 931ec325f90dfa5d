import { afterAll, beforeAll, expect, test } from "bun:test";
import { slotOfName } from "../../../src/base/slots/slot.ts";
import { PiecePace } from "../../../src/cluster/resharding/piece-pace.ts";
import { PieceReader } from "../../../src/cluster/resharding/piece-reader.ts";
import type { ResumePoint } from "../../../src/store/log/slot-moves.ts";
import { StoreFixture } from "../../store/store-support.ts";

/** The keys of the slot fill three such pieces, and a part of a fourth. */
const PIECE_BYTES = 256 * 1024;
let fixture: StoreFixture;
let firstIndex = 0;

beforeAll(async () => {
  fixture = await StoreFixture.open();
  const { store } = fixture;
  firstIndex = store.committed;
  const value = Buffer.alloc(8 * 1024);
  for (let at = 0; at < 100; at++) {
    const key = Buffer.from(`{a}${at}`);
    await store.runUnit(() => {
      store.select(key, 0, key.length);
      store.strings.put(value, 0, value.length, 0);
    });
  }
  while (store.committed < store.log.newestIndex) await Bun.sleep(1);
});
afterAll(() => fixture.close());

function readerOf(resume?: ResumePoint, frozenIndex?: number): PieceReader {
  const { store, clock } = fixture;
  const slot = slotOfName("a", "crc32");
  const pace = new PiecePace({ clock, bytesPerSecond: () => 0, bytesMax: PIECE_BYTES });
  return new PieceReader({
    store,
    services: { clock, pace, committed: () => Promise.resolve(true), attempt: (work) => work() },
    slots: [{ start: slot, end: slot }],
    resume,
    frozenIndex: () => frozenIndex,
  });
}

test("PieceReader lets clients run between large pieces, though the window has room for all", async () => {
  const reader = readerOf();
  let turns = 0;
  for (let piece = 0; piece < 3; piece++) {
    fixture.clock.immediate(() => turns++);
    expect((await reader.next(PIECE_BYTES))!.records.length).toBeGreaterThan(PIECE_BYTES);
    if (piece > 0) expect(turns).toBe(piece + 1);
  }
  reader.close();
});

test("PieceReader calls a piece the last only if it reaches the freeze", async () => {
  const reader = readerOf({ phase: "log", index: firstIndex, skip: 0 }, fixture.store.committed);
  const areLast: boolean[] = [];
  for (let piece = 0; piece < 4; piece++) areLast.push((await reader.next(PIECE_BYTES))!.isLast);
  expect(areLast).toEqual([false, false, false, true]);
  reader.close();
});
