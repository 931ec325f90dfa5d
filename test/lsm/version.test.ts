import { expect, test } from "bun:test";
import {
  applyEdit,
  EMPTY_STATE,
  overlaps,
  totalBytes,
} from "../../src/lsm/manifest/version-edit.ts";
import { Version } from "../../src/lsm/versions/version.ts";
import { SimRandom } from "../sim/random.ts";

const LEVEL = 6;

/** One level of tables without files. */
class Rig {
  handles = new Map();
  version = new Version(EMPTY_STATE, this.handles);
  readerCount = 0;

  get level() {
    return this.version.levels[LEVEL];
  }

  newTable(minPosition, width) {
    const id = this.handles.size + 1;
    const properties = {
      keyCount: id % 3,
      farParts: id % 4 === 0 ? [["owner", 1, 1]] : undefined,
    };
    const get = () => {
      this.readerCount++;
      return { id, properties };
    };
    this.handles.set(id, Object.defineProperty({}, "reader", { get }));
    return { id, bytes: 7 * id, recordCount: id, minPosition, maxPosition: minPosition + width };
  }

  /** Returns the problem, if there is one. */
  apply(added, removed) {
    const state = applyEdit(this.version.state, {
      added: added.map((table) => ({ level: LEVEL, table })),
      removed: removed.map(({ id }) => id),
      nextTableId: this.handles.size + 1,
    });
    if (typeof state === "string") return state;
    this.version = new Version(state, this.handles, this.version);
  }
}

test.each([1, 2, 3])("a level equals a plain list after random edits, seed %d", (seed) => {
  const [rig, random] = [new Rig(), new SimRandom(seed)];
  const positions = Array.from({ length: 200 }, (_, at) => at);
  let tables = [];
  for (let round = 0; round < 200; round++) {
    const removed = tables.filter(() => random.chance(0.05));
    const added = Array.from({ length: random.below(4) }, () =>
      rig.newTable(random.pick(positions), random.below(6)),
    );
    const next = [...tables.filter((table) => !removed.includes(table)), ...added];
    if (next.some((a) => next.some((b) => a !== b && overlaps(a, b)))) {
      expect(rig.apply(added, removed)).toEndWith("overlap");
      continue;
    }
    expect(rig.apply(added, removed)).toBeUndefined();
    tables = next.sort((a, b) => a.minPosition - b.minPosition);
    const { level } = rig;
    const bytes = totalBytes(tables);
    expect(level).toMatchObject({ tables, bytes, plainBytes: bytes, recordCount: bytes / 7 });
    expect(new Set(level.withFarParts)).toEqual(new Set(tables.filter(({ id }) => id % 4 === 0)));
    expect(level.withKeys).toEqual(tables.filter(({ id }) => id % 3 > 0));
    const idAt = (at) =>
      tables.find((table) => overlaps(table, { minPosition: at, maxPosition: at }))?.id;
    expect(positions.map((at) => level.tableAt(at)?.id)).toEqual(positions.map(idAt));
  }
});

test("the rewrite of a table reads as few tables among 30,000 as among 128", () => {
  const [few, many] = [128, 30_080].map((length) => {
    const rig = new Rig();
    rig.apply(
      Array.from({ length }, (_, at) => rig.newTable(at, 0)),
      [],
    );
    rig.readerCount = 0;
    expect(rig.apply([rig.newTable(5, 0)], [rig.level.tables[5]])).toBeUndefined();
    return rig.readerCount;
  });
  expect(many).toBe(few);
});

test("a level of many pieces finds its tables after wide edits", () => {
  const [rig, random] = [new Rig(), new SimRandom(1)];
  const byPosition = new Array(2000).fill(undefined);
  for (let round = 0; round < 60; round++) {
    const start = random.below(1500);
    const end = start + random.below(500);
    const removed = byPosition.slice(start, end).filter(Boolean);
    const share = random.pick([0, 0.1, 1]);
    for (let at = start; at < end; at++)
      byPosition[at] = random.chance(share) ? rig.newTable(at, 0) : undefined;
    expect(rig.apply(byPosition.slice(start, end).filter(Boolean), removed)).toBeUndefined();
    expect(rig.level.tables).toEqual(byPosition.filter(Boolean));
    expect(byPosition.map((_, at) => rig.level.tableAt(at)?.id)).toEqual(
      byPosition.map((table) => table?.id),
    );
  }
});
