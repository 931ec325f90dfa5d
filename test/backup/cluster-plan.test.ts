/** Plans for made-up archives of two sets, with damage and with flushes. */
import { expect, test } from "bun:test";
import { BaseUpload } from "../../src/backup/repository/base-upload.ts";
import { baseName, logName } from "../../src/backup/repository/names.ts";
import type { RestoreWish } from "../../src/backup/restore/choose-point.ts";
import { planCluster } from "../../src/backup/restore/cluster-plan.ts";
import { MadeUpLine, newRepository, START_MS } from "./archive-fixture.ts";
import { BusyWeek, LAST_INDEX } from "./busy-week.ts";

const OWNED = { a: [{ start: 0, end: 511 }], b: [{ start: 512, end: 1023 }] };
const ALL_SLOTS = [0, 1024] as const;

async function addBase(line: MadeUpLine): Promise<string> {
  const upload = await BaseUpload.begin(line.repository, line.ref);
  const slots = { index: line.last, owned: OWNED[line.ref.set as "a" | "b"], moves: [] };
  return baseName(await upload.commit({ ...(await line.send(upload, ["table"])), slots }));
}

/** Each set has a base at the start, and a frame each second. */
async function newScene() {
  const { objects, repository } = await newRepository();
  const a = await MadeUpLine.begin(repository, { set: "a" });
  const b = await MadeUpLine.begin(repository, { set: "b" });
  const firstBase = await addBase(a);
  await addBase(b);
  const notes: string[] = [];
  return {
    a,
    b,
    firstBase,
    notes,
    damage: (name: string) => objects.put(name, Buffer.from("damaged")),
    async endsOf(wish: RestoreWish): Promise<number[]> {
      const { sets } = await planCluster(repository, "h1", wish, (text) => notes.push(text));
      return sets.map(({ point }) => point.index);
    },
  };
}

test.each(["base", "log"])(
  "a damaged old object (%s) costs only the moments before the next base",
  async (kind) => {
    const { a, b, firstBase, notes, damage, endsOf } = await newScene();
    a.freeze("move");
    const entry = await a.advance(3);
    await a.advance(1);
    await addBase(a);
    await a.advance(5);
    await b.advance(10);
    // The frames stand in for the list of their steps.
    await damage(logName(entry, "moves"));
    expect(await endsOf({ atMs: START_MS + 5000 })).toEqual([5, 5]);
    expect(notes).toEqual([]);
    const name = kind === "base" ? firstBase : logName(entry);
    await damage(name);
    expect(await endsOf({})).toEqual([10, 10]);
    expect(notes).toEqual([]);
    expect(await endsOf({ atMs: START_MS + 6000 })).toEqual([6, 6]);
    expect(notes).toEqual([expect.stringContaining(name)]);
    await expect(endsOf({ atMs: START_MS + 3000 })).rejects.toThrow(
      new RegExp(`${name}.* lacks slots 0-511 .* --at 2026-01-01T00:00:05.000Z$`),
    );
  },
);

test("a damaged base of the newest line does not make an older line stand in", async () => {
  const { a, b, damage, endsOf } = await newScene();
  await a.advance(5);
  await b.advance(10);
  const next = await MadeUpLine.begin(a.repository, { set: "a", nowMs: START_MS + 3000 });
  await damage(await addBase(next));
  await next.advance(7);
  await expect(endsOf({})).rejects.toThrow("so the newest writes cannot be restored");
  await expect(endsOf({ atMs: START_MS + 4000 })).rejects.toThrow("--at 2026-01-01T00:00:02.999Z");
  expect(await endsOf({ atMs: START_MS + 2000 })).toEqual([2, 2]);
});

test("--before-flush names the flush that stays in effect", async () => {
  const { a, b, notes, endsOf } = await newScene();
  a.write(1000, ALL_SLOTS);
  await a.advance(1, 100_000);
  b.write(60_000, ALL_SLOTS);
  await b.advance(1);
  expect(await endsOf({ isBeforeFlush: true })).toEqual([1, 0]);
  expect(notes.at(-1)).toMatch(/stays in effect in replica set a: .* --at .*00:00:00.999Z$/);
});

test("--before-flush takes no earlier flush for a last one that follows a gap", async () => {
  const { a, b, endsOf } = await newScene();
  a.write(1000, ALL_SLOTS);
  await a.advance(2);
  await b.advance(10);
  a.write();
  a.write(1000, ALL_SLOTS);
  await a.archive(a.last);
  await expect(endsOf({ isBeforeFlush: true })).rejects.toThrow("lacks the moment before the");
});

test("--before-flush passes over the flushes that have removed nothing in any set", async () => {
  const { a, b, notes, endsOf } = await newScene();
  for (const line of [a, b]) {
    line.write();
    line.write(1000, ALL_SLOTS);
  }
  // Only this set has a key for the second flush.
  a.write(100);
  for (let count = 0; count < 6; count++)
    for (const line of [a, b]) {
      line.write(1000, ALL_SLOTS);
      await line.archive();
    }
  expect(await endsOf({ isBeforeFlush: true })).toEqual([3, 2]);
  expect(notes).toEqual([
    expect.stringContaining("the last 5 flushes have removed nothing"),
    expect.stringMatching(/stays in effect .* --at .*00:00:01.999Z$/),
  ]);
});

test("--before-flush undoes a flush of slots that the one before has left alone", async () => {
  const { a, b, endsOf } = await newScene();
  await b.advance(9);
  a.write();
  a.write(1000, [1024, 1056]);
  a.write(1000, ALL_SLOTS);
  await a.archive();
  expect(await endsOf({ isBeforeFlush: true })).toEqual([2, 3]);
});

test("the newest plan has the last frame of each set, and names a set that is far behind", async () => {
  const { a, b, notes, endsOf } = await newScene();
  await a.advance(50);
  await b.advance(5);
  expect([await endsOf({}), notes]).toEqual([[50, 5], []]);
  await a.advance(1, 3_600_000);
  await addBase(a);
  expect(await endsOf({})).toEqual([51, 5]);
  expect(notes).toEqual([
    expect.stringMatching(/^replica set b ends at .* clock .* --at 2026-01-01T00:00:05.000Z$/),
  ]);
});

test("sets without a moment in common are restored to their own ends, and to no moment", async () => {
  const { repository } = await newRepository();
  for (const [set, nowMs] of [
    ["a", START_MS],
    ["b", START_MS - 45_000],
  ] as const) {
    const line = await MadeUpLine.begin(repository, { set, nowMs });
    await addBase(line);
    await line.advance(2);
  }
  const plan = (wish: RestoreWish) => planCluster(repository, "h1", wish, () => undefined);
  expect(await plan({})).toMatchObject({
    lacksSharedMoment: true,
    sets: [{ point: { index: 2 } }, { point: { index: 2 } }],
  });
  await expect(plan({ atMs: START_MS })).rejects.toThrow("no moment in common");
});

test("the newest plan lists the sets side by side, once, and from their newest bases", async () => {
  const week = await BusyWeek.of(8);
  const { sets } = await planCluster(week.repository, "h1", {}, () => undefined);
  expect(sets.map(({ point }) => point.index)).toEqual(Array(8).fill(LAST_INDEX));
  // A day of log has 9 pages.
  expect(week.requests).toBeLessThan(8 * 16);
  expect(week.waves).toBeLessThan(20);
});

test("the plan for a server's backup follows --line", async () => {
  const { repository } = await newRepository();
  const lines = [await MadeUpLine.begin(repository), await MadeUpLine.begin(repository)];
  for (const [at, line] of lines.entries()) {
    await line.base(["table"]);
    await line.advance(at + 1);
  }
  const { line } = lines[0]!.ref;
  const { sets } = await planCluster(repository, "h1", { line }, () => undefined);
  expect(sets.map(({ point }) => point.line)).toEqual([line]);
});
