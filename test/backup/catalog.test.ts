import { expect, test } from "bun:test";
import {
  chainTo,
  flushesOf,
  moveStepsOf,
  nearestMoments,
  pointAt,
  readCatalog,
  readSetCatalog,
  spanAt,
} from "../../src/backup/repository/catalog.ts";
import { holdHistory, readHolds } from "../../src/backup/repository/hold.ts";
import { logName } from "../../src/backup/repository/names.ts";
import { endSlotOf, firstSlotOf } from "../../src/base/slots/database.ts";
import { MadeUpLine, newRepository, SECRET, START_MS, seededBytes } from "./archive-fixture.ts";

const at = (seconds: number) => START_MS + seconds * 1000;

async function newLine(secret?: string) {
  const { objects, repository } = await newRepository(secret);
  const line = await MadeUpLine.begin(repository);
  const times = async () =>
    (await readSetCatalog(repository, line.ref)).spans.map((span) => [span.fromMs, span.untilMs]);
  return { objects, repository, line, times };
}

test("a base counts once the log reaches the moment when it was taken, and `seen` extends its span", async () => {
  const { repository, line, times } = await newLine(SECRET);
  for (let count = 0; count < 5; count++) line.write();
  await line.base(["a"], 2);
  await line.archive(3, 4);
  expect(await times()).toEqual([]);
  await line.advance(2);
  expect(await times()).toEqual([[at(5), at(7)]]);
  await repository.putSeen(line.ref, { index: 7, timeMs: at(60) });
  expect(await times()).toEqual([[at(5), at(60)]]);
  // The frames that this one speaks of are not there.
  await repository.putSeen(line.ref, { index: 9, timeMs: at(70) });
  expect(await times()).toEqual([[at(5), at(7)]]);
  expect((await repository.endOf(line.ref))?.index).toBe(7);
});

test("a missing log object is a gap with the nearest moments, and a chain across it names its frames", async () => {
  const { objects, repository, line } = await newLine();
  await line.base([]);
  await line.advance(3);
  const lost = await line.advance(3);
  await line.advance(3);
  await line.base(["a"]);
  await line.advance(3);
  await objects.delete(logName(lost));
  const [set] = await readCatalog(repository, "h1");
  expect(set!.gaps).toEqual([{ afterMs: at(3), beforeMs: at(9) }]);
  expect(spanAt(set!.spans, at(8))).toBeUndefined();
  expect(nearestMoments(set!.spans, at(8))).toEqual({ earlierMs: at(3), laterMs: at(9) });
  await expect(chainTo(repository, { ...line.ref, index: 8 })).rejects.toThrow(
    "with frames 4-6 is missing",
  );
});

test("frames of another log do not continue a line", async () => {
  const { repository, line, times } = await newLine();
  await line.base([]);
  await line.advance(3);
  const other = await MadeUpLine.begin(repository, { nowMs: at(1) });
  for (let count = 0; count < 6; count++) other.write();
  await repository.putLog(line.ref, Buffer.concat(other.frames.slice(4)));
  expect(await times()).toEqual([[at(0), at(3)]]);
  await expect(chainTo(repository, { ...line.ref, index: 5 })).rejects.toThrow("does not continue");
});

test.each([1, 2, 3, 4, 5, 6])(
  "with overlapping objects and holes, exactly the moments of the model restore (seed %d)",
  async (seed) => {
    const random = seededBytes(seed);
    const below = (end: number) => random(2).readUInt16LE() % end;
    const { repository, line } = await newLine();
    const bases = [];
    for (let index = 1; index <= 60; index++) {
      line.write(below(3));
      if (index % 20 === 3) bases.push(await line.base([`t${index}`], index - below(3)));
    }
    const archived = new Set<number>();
    for (let count = 0; count < 22; count++) {
      const first = 1 + below(60);
      const { last } = await line.archive(first, Math.min(60, first + below(14)));
      for (let index = first; index <= last; index++) archived.add(index);
    }
    const { spans } = await readSetCatalog(repository, line.ref);
    for (let index = 1; index <= 60; index++) {
      const isWhole = bases.some(
        (base) =>
          base.readyIndex <= index &&
          line.frames.every((_, each) => each <= base.index || each > index || archived.has(each)),
      );
      const isListed = spans.some((span) => span.firstIndex <= index && index <= span.lastIndex);
      expect([index, isListed]).toEqual([index, isWhole]);
      if (isListed) await line.restore({ ...line.ref, index });
    }
    for (const span of spans)
      for (let timeMs = span.fromMs; timeMs <= span.untilMs; timeMs++) {
        const point = await pointAt(repository, span, timeMs);
        expect(point.index).toBe(Math.min(line.indexAt(timeMs), span.lastIndex));
      }
  },
);

test("flushes are listed once with their databases, without a read of the log", async () => {
  const { objects, repository, line } = await newLine();
  line.write(1000, [0, 1024]);
  await line.base([]);
  line.write(1000, [firstSlotOf(3), endSlotOf(3)]);
  line.write(1000, [0, endSlotOf(255)]);
  await line.archive(1, 2);
  await line.archive(1, 3);
  line.write(1000, [0, 1024]);
  const swapped = Uint8Array.of(5, 1, 2, 3, 4, 0);
  await repository.putLog(line.ref, line.frames[4]!, { value: swapped, swapIndex: 3 });
  const set = await readSetCatalog(repository, line.ref);
  objects.before = (call, name) => expect(`${call} ${name}`).not.toContain("/log/");
  const listed = async (limit: number, untilMs?: number) =>
    (await flushesOf(repository, set, limit, untilMs)).map((flush) => [
      flush.databases,
      flush.canUndo,
    ]);
  expect(await listed(9)).toEqual([
    [[0], false],
    [[3], true],
    ["all", true],
    [[5], true],
  ]);
  expect(await listed(1)).toEqual([[[5], true]]);
  expect(await listed(1, at(2))).toEqual([[[3], true]]);
});

test("steps of moves come once and in order, from the log if their own object is lost", async () => {
  const { objects, repository, line } = await newLine();
  for (const id of ["a", "a", "b", "c", "d"]) line.freeze(id);
  await line.archive(1, 3);
  const entry = await line.archive(3, 5);
  const listed = (await readSetCatalog(repository, line.ref)).lines[0]!;
  const steps = await moveStepsOf(repository, listed, 1, 4);
  expect(steps.map(({ index, moves }) => `${index} ${moves[0]!.id}`)).toEqual([
    "1 a",
    "3 b",
    "4 c",
  ]);
  await objects.delete(logName(entry, "moves"));
  expect(await moveStepsOf(repository, listed, 1, 4)).toEqual(steps);
  await objects.put(logName(entry), Buffer.from("damaged"));
  await expect(moveStepsOf(repository, listed, 1, 4)).rejects.toThrow(logName(entry));
});

test("the catalog of 2,050 log objects takes three listings of them, and a late chain one", async () => {
  const { objects, repository, line, times } = await newLine();
  await line.base([]);
  for (let count = 0; count < 2050; count++) {
    await line.advance(1);
    if (count === 1990) await line.base(["a"]);
  }
  let requests = 0;
  objects.before = (call, name) => {
    if (call !== "listFolders" && name.includes("/log/")) requests++;
  };
  expect(await times()).toEqual([[at(0), at(2050)]]);
  expect(requests).toBe(3);
  expect((await chainTo(repository, { ...line.ref, index: 2040 })).log).toHaveLength(49);
  expect(requests).toBe(4);
});

test("a hold is renewed, ends with its release, and is not needed to read", async () => {
  const { objects, repository } = await newLine();
  let nowMs = at(0);
  let renew = () => {};
  const every = (_: number, action: () => void) => {
    renew = action;
    return { cancel: () => undefined };
  };
  const hold = await holdHistory(repository, "h1", { wallMs: () => nowMs, every });
  expect((await readHolds(repository, "h1", at(3601))).untilMs).toBe(0);
  nowMs = at(1200);
  renew();
  expect((await readHolds(repository, "h1", at(3601))).untilMs).toBe(at(4800));
  await hold.release();
  expect(await readHolds(repository, "h1", nowMs)).toEqual({ untilMs: 0, lapsed: [] });
  objects.isAway = true;
  expect((await holdHistory(repository, "h1", { wallMs: () => nowMs, every })).isHeld).toBe(false);
});
