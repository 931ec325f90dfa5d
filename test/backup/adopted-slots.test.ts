/** `dkv cluster recover --without SET` gives slots to a set without a move, so its log says nothing of them. */
import { expect, test } from "bun:test";
import { readSetCatalog } from "../../src/backup/repository/catalog.ts";
import { readClusterSpans } from "../../src/backup/restore/cluster-plan.ts";
import type { SlotRange } from "../../src/base/slots/slot-ranges.ts";
import { NO_CHAIN } from "../../src/store/log/slot-moves.ts";
import { recordBytesOf } from "../../src/store/slots/slot-records.ts";
import { ArchivedStore } from "./archived-store.ts";

const OWN = { history: "02".repeat(16), set: "a" };
const FIRST = [{ start: 0, end: 1000 }];
const ALL = [{ start: 0, end: 1023 }];

/** Archives a term with the slots FIRST, runs `between`, and archives a term with `owned`. */
async function twoTerms(owned: SlotRange[], between?: (world: ArchivedStore) => Promise<unknown>) {
  const world = await ArchivedStore.open();
  const { store, archiver } = world;
  const term = async (slots: SlotRange[]) => {
    archiver.start({
      ...{ ...OWN, store, isStillWriter: async () => true },
      slots: () => ({ index: store.archive.lastIndex, owned: slots, moves: [] }),
    });
    await world.write(2);
    await world.archive();
    archiver.stop();
  };
  await term(FIRST);
  await between?.(world);
  await term(owned);
  const repository = await world.repository();
  const catalog = await readSetCatalog(repository, OWN);
  const { spans } = await readClusterSpans(repository, [catalog]);
  return { world, lines: catalog.lines, newest: spans.newest() };
}

test("a set that has got slots without a move begins a line, whose base has them", async () => {
  const { world, lines, newest } = await twoTerms(ALL);
  expect(newest?.sets.map(({ slots }) => slots)).toEqual([ALL]);
  expect(lines).toHaveLength(2);
  expect(world.warnings).toEqual([expect.stringContaining("without a move")]);
});

test("a set with the same slots continues its line", async () => {
  expect((await twoTerms(FIRST)).lines).toHaveLength(1);
});

test("a move that the last writer has not archived continues the line", async () => {
  const { lines, newest } = await twoTerms(ALL, async (world) => {
    const { slots } = world.store;
    await slots.begin("move", [{ start: 1001, end: 1023 }]);
    await world.write();
    await slots.importPiece("move", {
      ...{
        number: 0,
        before: NO_CHAIN,
        records: recordBytesOf(Buffer.alloc(0)),
        sourceClockMs: 1,
        format: 1,
      },
      resume: { phase: "log", index: 0, skip: 0 },
    });
    await slots.end("move", false);
  });
  expect(lines).toHaveLength(1);
  expect(newest?.sets.map(({ slots }) => slots)).toEqual([ALL]);
});
