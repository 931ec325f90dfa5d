import { expect, test } from "bun:test";
import { ObjectStoreError } from "../../src/backup/objects/object-store.ts";
import { BaseUpload } from "../../src/backup/repository/base-upload.ts";
import {
  pointAt,
  readCatalog,
  readSetCatalog,
  spanAt,
} from "../../src/backup/repository/catalog.ts";
import { holdHistory } from "../../src/backup/repository/hold.ts";
import { baseName, pieceName } from "../../src/backup/repository/names.ts";
import { Repository } from "../../src/backup/repository/repository.ts";
import { verifyHistory } from "../../src/backup/repository/verify.ts";
import { planCluster, readNewestCuts } from "../../src/backup/restore/cluster-plan.ts";
import { forgetHistory, pruneHistory } from "../../src/backup/retention/prune.ts";
import { MemoryObjects, type ObjectHook } from "../support/memory-objects.ts";
import { MadeUpLine, newRepository, START_MS, seededBytes } from "./archive-fixture.ts";

const HOUR_MS = 3_600_000;
const at = (hours: number) => START_MS + hours * HOUR_MS;
const clockAt = (nowMs: number) => ({ wallMs: () => nowMs, every: () => ({ cancel: () => {} }) });

/** Bases at hours 0, 2, 4 …, each with a shared table and one of its own; a frame each hour, with a flush in the first. */
async function archive(baseCount: number) {
  const { objects, repository, time } = await newRepository();
  const line = await MadeUpLine.begin(repository);
  const bases = [];
  for (let count = 0; count < baseCount; count++) {
    bases.push(await line.base(count === 0 ? [] : ["shared", `own ${count}`]));
    line.write(HOUR_MS, count === 0 ? [0, 1024] : undefined);
    await line.advance(1, HOUR_MS);
  }
  const prune = (keepHours: number, more = {}) =>
    pruneHistory(repository, "h1", { nowMs: line.nowMs, keepMs: keepHours * HOUR_MS, ...more });
  const names = (part: string) => [...objects.objects.keys()].filter((name) => name.includes(part));
  /** The same objects through a store without the hooks. */
  const beside = await Repository.open({
    objects: new MemoryObjects(clockAt(START_MS), objects.objects),
    random: seededBytes(2),
  });
  return { objects, repository, time, line, bases, prune, names, beside };
}

/** Returns the first moment of each span. */
async function restoreAllListed(lines: readonly MadeUpLine[]): Promise<number[]> {
  const { repository, ref } = lines[0]!;
  const { spans } = await readSetCatalog(repository, ref);
  for (const span of spans) {
    const line = lines.find((each) => each.ref.line === span.line)!;
    for (let index = span.firstIndex; index <= span.lastIndex; index++)
      await line.restore({ ...line.ref, index });
    for (const timeMs of [span.fromMs, span.untilMs])
      await line.restore(await pointAt(repository, span, timeMs));
  }
  expect(await verifyHistory(repository, ref.history, { isQuick: true })).toEqual([]);
  return spans.map(({ fromMs }) => fromMs);
}

test("prune keeps the newest base before the kept time, and a dry run counts the same objects", async () => {
  const { line, prune, names } = await archive(6);
  const before = names("");
  const dry = await prune(5, { isDryRun: true });
  expect(names("")).toEqual(before);
  expect(await prune(5)).toEqual(dry);
  expect(dry).toMatchObject({ bases: 3, objects: before.length - names("").length });
  expect(await restoreAllListed([line])).toEqual([at(6)]);
  expect([names("/pieces/").length, names("/log/").length, names("/flushes/").length]).toEqual([
    4, 4, 0,
  ]);
  expect((await prune(5)).objects).toBe(0);
});

test("two whole bases stay however old they are, and `forever` deletes nothing", async () => {
  const { objects, repository, line, bases, prune } = await archive(6);
  expect((await prune(Infinity)).objects).toBe(0);
  const [, own] = (await repository.readBase(bases[5]!)).tables;
  await objects.delete(pieceName(line.ref, own!.pieces[0]!.id));
  await prune(1, { nowMs: at(1000) });
  expect(await repository.bases(line.ref)).toEqual(bases.slice(3));
});

test("a kept base that cannot be read is reported, and no piece goes", async () => {
  const { objects, bases, prune, names } = await archive(5);
  await objects.put(baseName(bases[4]!), Buffer.from("rot"));
  const pieces = names("/pieces/");
  expect((await prune(0)).problems.map(({ object }) => object)).toEqual([baseName(bases[4]!)]);
  expect(names("/pieces/")).toEqual(pieces);
});

test("a prune that is killed at any request leaves every listed moment restorable, and the next one finishes", async () => {
  const whole = await archive(5);
  await whole.prune(0);
  for (let step = 0, isKilled = true; isKilled; step++) {
    const { objects, line, prune, names } = await archive(5);
    let deletions = 0;
    objects.before = (call) => {
      if (call === "delete" && deletions++ === step) throw new Error("killed");
    };
    isKilled = await prune(0).then(
      () => false,
      (error) => error.message === "killed",
    );
    await restoreAllListed([line]);
    objects.before = undefined;
    await prune(0);
    expect(names("")).toEqual(whole.names(""));
  }
});

test("a base survives a whole prune at any of its requests", async () => {
  for (let step = 0, hasPruned = true; hasPruned; step++) {
    const { objects, line, beside } = await archive(5);
    let calls = 0;
    hasPruned = false;
    objects.before = async () => {
      if (calls++ !== step) return;
      await pruneHistory(beside, "h1", { nowMs: at(1000), keepMs: 1 });
      hasPruned = true;
    };
    // "own 1" is a piece of a base that the prune deletes.
    await line.base(["shared", "own 1", "own 4", "new"]);
    objects.before = undefined;
    await restoreAllListed([line]);
  }
});

test("a prune spares a whole base that is sent at any of its requests", async () => {
  for (let step = 0, hasSent = true; hasSent; step++) {
    const { objects, line, prune, beside } = await archive(4);
    let calls = 0;
    hasSent = false;
    objects.before = async () => {
      if (calls++ !== step) return;
      const upload = await BaseUpload.begin(beside, line.ref);
      await upload.commit(await line.send(upload, ["shared", "own 1", "own 3", "new"]));
      hasSent = true;
    };
    await prune(0);
    objects.before = undefined;
    await restoreAllListed([line]);
  }
});

test("an interrupted base resumes without sending again, and the pieces that it leaves go later", async () => {
  const { repository, line, prune, names } = await archive(3);
  await line.send(await BaseUpload.begin(repository, line.ref), ["kept", "left over"]);
  await prune(0, { nowMs: at(1000) });
  const again = await BaseUpload.begin(repository, line.ref);
  const base = await line.send(again, ["shared", "kept"]);
  expect(again.sentBytes).toBe(0);
  await again.commit(base);
  await line.advance(1);
  await line.base(["shared"]);
  await prune(0);
  expect(names("/pieces/")).toHaveLength(2);
});

test("a base is refused if one of its pieces has gone, or another writer is two bases ahead", async () => {
  const { objects, repository, line } = await archive(2);
  const slow = await BaseUpload.begin(repository, line.ref);
  const base = await line.send(slow, ["shared", "slow"]);
  await line.base(["a"]);
  await line.base(["b"]);
  await expect(slow.commit(base)).rejects.toThrow("newer bases");
  const name = pieceName(line.ref, base.tables[1]!.pieces[0]!.id);
  await objects.delete(name);
  await expect(slow.commit(base)).rejects.toThrow(`${name} is missing`);
});

test("a restore that begins at any request of a prune can read all of the oldest base that it has found", async () => {
  for (let step = 0, hasBegun = true; hasBegun; step++) {
    const { objects, repository, line, prune, beside } = await archive(5);
    let calls = 0;
    let found: Awaited<ReturnType<typeof begin>> | undefined;
    const begin = async () => {
      await holdHistory(beside, "h1", clockAt(line.nowMs));
      const base = (await beside.bases(line.ref)).find(({ index }) => index > 0)!;
      return { base, content: await beside.readBase(base) };
    };
    objects.before = async () => {
      if (calls++ === step) found = await begin();
    };
    await prune(0);
    objects.before = undefined;
    hasBegun = found !== undefined;
    if (found === undefined) continue;
    for (const { pieces } of found.content.tables) await repository.readPiece(line.ref, pieces[0]!);
    const log = await Array.fromAsync(repository.logEntries(line.ref));
    expect(log[0]!.first).toBeLessThanOrEqual(found.base.index + 1);
  }
});

test("a hold stops prune until it lapses", async () => {
  const { repository, line, prune, names } = await archive(5);
  await holdHistory(repository, "h1", clockAt(line.nowMs));
  expect(await prune(0)).toMatchObject({ objects: 0, heldUntilMs: line.nowMs + HOUR_MS });
  expect(await prune(0, { nowMs: line.nowMs + HOUR_MS })).toMatchObject({ bases: 3 });
  expect(names("holds/")).toEqual([]);
});

test("verify finds no damage when a prune runs at any of its requests", async () => {
  for (let step = 0, hasPruned = true; hasPruned; step++) {
    const { objects, repository, beside } = await archive(4);
    let calls = 0;
    hasPruned = false;
    objects.before = async () => {
      if (calls++ !== step) return;
      await pruneHistory(beside, "h1", { nowMs: at(1000), keepMs: 1 });
      hasPruned = true;
    };
    expect(await verifyHistory(repository, "h1")).toEqual([]);
  }
});

test("a line that waits for its first base keeps its log, and an ended line goes", async () => {
  const { repository, line, prune, names } = await archive(3);
  await repository.putSeen(line.ref, { index: line.last, timeMs: line.nowMs, baseIndex: 4 });
  const next = await MadeUpLine.begin(repository, { nowMs: at(10) });
  await next.advance(3);
  await prune(1, { nowMs: at(20) });
  await next.base(["x"], 1);
  expect(await restoreAllListed([line, next])).toEqual([at(2), at(10) + 3000]);
  await next.base(["y"]);
  await prune(1, { nowMs: at(20) });
  expect(names(line.ref.line)).toEqual([]);
  expect(await restoreAllListed([next])).toEqual([at(10) + 3000]);
});

test("a retired set stays for the kept time, and another set's writer then removes it", async () => {
  const { objects, repository } = await newRepository();
  const lines = [];
  for (const set of ["a", "b", "c"]) {
    const line = await MadeUpLine.begin(repository, { set });
    for (const text of ["1", "2", "3"]) {
      await line.advance(1, HOUR_MS);
      await line.base([text]);
    }
    lines.push(line);
  }
  await lines[0]!.layout(["a", "b", "c"]);
  lines[0]!.nowMs = at(5);
  await lines[0]!.layout(["a", "b"]);
  const prune = async (nowMs: number) => {
    while (lines[0]!.nowMs < nowMs) await lines[0]!.advance(1, HOUR_MS);
    await pruneHistory(repository, "h1", { nowMs, keepMs: 10 * HOUR_MS, set: "a" });
    return (await readCatalog(repository, "h1")).map(({ spans }) => spans[0]!.bases.length);
  };
  expect(await prune(at(14))).toEqual([2, 3, 3]);
  expect(await prune(at(16))).toEqual([2, 3]);
  expect([...objects.objects.keys()].filter((name) => name.includes("/c/"))).toEqual([]);
});

test("a set of a cluster keeps the base that a cut may go back to from the start of the kept time", async () => {
  const { repository } = await newRepository();
  const line = await MadeUpLine.begin(repository, { set: "a" });
  for (const text of ["0", "1", "2", "3", "4"]) {
    await line.base([text]);
    await line.advance(1, HOUR_MS);
  }
  await pruneHistory(repository, "h1", { nowMs: at(5) + 1000, keepMs: 3 * HOUR_MS });
  expect(await restoreAllListed([line])).toEqual([at(1)]);
});

test.each([
  ["the tool", 0, 0],
  ["the log", 720, -720],
  ["the store", 0, 720],
  ["the log and the store", 720, 0],
])(
  "a clock of %s that jumps by a month costs at most two hours of the kept time",
  async (_, log, store) => {
    const { time, line, prune } = await archive(6);
    time.errorMs = store * HOUR_MS;
    await line.advance(1, log * HOUR_MS);
    for (let count = 0; count < 3; count++) await prune(11, { nowMs: at(732) });
    expect(await restoreAllListed([line])).toEqual([at(log === 0 && store > 0 ? 0 : 2)]);
  },
);

test("a log whose clock runs fast keeps its moments for the kept time of the store", async () => {
  const { repository, time } = await newRepository();
  const line = await MadeUpLine.begin(repository);
  for (let hour = 0; hour < 20; hour++) {
    time.errorMs = -0.9 * hour * HOUR_MS;
    await line.base([`${hour}`]);
    time.errorMs -= 0.9 * HOUR_MS;
    await line.advance(1, HOUR_MS);
  }
  const result = await pruneHistory(repository, "h1", { nowMs: at(2), keepMs: 3 * HOUR_MS });
  expect(result.objects).toBe(0);
});

/** Takes a base, and stores two log objects, in each hour. */
async function workHours(line: MadeUpLine, start: number, slotCount: number, hours: number) {
  const slots = { index: 0, owned: [{ start, end: start + slotCount - 1 }], moves: [] };
  for (let left = hours; left > 0; left--) {
    const upload = await BaseUpload.begin(line.repository, line.ref);
    await upload.commit({ ...(await line.send(upload, [`${line.last}`])), slots });
    for (const _ of [1, 2]) await line.advance(1, HOUR_MS / 2);
  }
}

test.each([
  ["its writer", "a", false],
  ["the tool", undefined, false],
  ["its writer, in a full repository,", "a", true],
])("pruned by %s a set keeps just the last moment of a stalled one", async (_, set, isFull) => {
  const { objects, repository } = await newRepository();
  const a = await MadeUpLine.begin(repository, { set: "a" });
  const b = await MadeUpLine.begin(repository, { set: "b" });
  await a.layout(["a", "b"]);
  const work = (line: MadeUpLine, hours: number) =>
    workHours(line, line === a ? 0 : 512, 512, hours);
  const prune = async () => {
    const { size } = objects.objects;
    objects.before = (call) => {
      if (isFull && call === "put" && objects.objects.size > size - 6)
        throw new ObjectStoreError("refused", "the disk is full");
    };
    await pruneHistory(repository, "h1", { nowMs: a.nowMs, keepMs: 2 * HOUR_MS, set });
    objects.before = undefined;
    return await restoreAllListed([a]);
  };
  const count = (folder: string) =>
    [...objects.objects.keys()].filter((name) => name.startsWith(`h1/${folder}/a/`)).length;
  await work(b, 3);
  await work(a, 12);
  expect(await prune()).toEqual([at(2), at(9)]);
  const logCount = count("log");
  await work(a, 6);
  expect(await prune()).toEqual([at(2), at(15)]);
  expect([count("log"), count("holes")]).toEqual([logCount, 1]);
  const { sets } = await planCluster(repository, "h1", { atMs: at(3) }, () => undefined);
  expect(sets.map(({ point }) => point.index)).toEqual([6, 6]);
  await work(b, 15);
  expect([await prune(), count("holes")]).toEqual([[at(15)], 0]);
});

/** The sets a and b have worked for 8 hours, and c has stalled after one. Each prune has its own way to the objects. */
async function stalledCluster() {
  const { objects, repository, time } = await newRepository();
  const a = await MadeUpLine.begin(repository, { set: "a" });
  const b = await MadeUpLine.begin(repository, { set: "b" });
  const c = await MadeUpLine.begin(repository, { set: "c" });
  await a.layout(["a", "b", "c"]);
  await workHours(c, 512, 512, 1);
  for (const [number, line] of [a, b].entries()) {
    time.nowMs = START_MS;
    await workHours(line, number * 256, 256, 8);
  }
  const prune = async (set: string, before?: ObjectHook) => {
    const own = new MemoryObjects({ wallMs: () => time.nowMs }, objects.objects);
    const opened = await Repository.open({ objects: own, random: seededBytes(set.charCodeAt(0)) });
    own.before = before;
    await pruneHistory(opened, "h1", { nowMs: time.nowMs, keepMs: HOUR_MS, set });
  };
  const catchUp = async () => {
    time.errorMs = 5 * HOUR_MS;
    await c.advance(1, 2 * HOUR_MS);
    Object.assign(time, { nowMs: at(8), errorMs: 0 });
  };
  const lastMs = async () => (await readNewestCuts(repository, "h1")).shared?.atMs;
  const pins = () => [...objects.objects.keys()].filter((name) => name.includes("/pins/"));
  return { repository, time, prune, catchUp, lastMs, pins };
}

test.each([
  ["has room", false],
  ["is full until a base is deleted", true],
])(
  "a last moment stays if a stalled set advances and another set is pruned during a prune, in a repository that %s",
  async (_, isFullAtFirst) => {
    for (let step = 0, hasMet = true; hasMet; step += 1 + (step >> 1)) {
      const { prune, catchUp, lastMs, pins } = await stalledCluster();
      let calls = 0;
      let isFull = isFullAtFirst;
      hasMet = false;
      await prune("a", async (call) => {
        if (isFull && call === "put") throw new ObjectStoreError("refused", "the disk is full");
        if (!isFull && (call === "put" || call === "delete") && calls++ === step) {
          await catchUp();
          await prune("b");
          hasMet = true;
        }
        if (call === "delete") isFull = false;
      });
      expect([step, await lastMs()]).toEqual([step, expect.any(Number)]);
      expect(pins()).toEqual([]);
    }
  },
);

test.each([
  [5, 0, 1],
  [7, 2, 0],
])("the pin of a killed prune counts for six hours (after %d)", async (hours, oldest, pinCount) => {
  const { repository, time, prune, catchUp, pins } = await stalledCluster();
  const kill = (call: string) => call === "delete" && Promise.reject(new Error("killed"));
  await expect(prune("a", kill)).rejects.toThrow("killed");
  await catchUp();
  time.nowMs += hours * HOUR_MS;
  await prune("b");
  const [base] = await repository.bases({ history: "h1", set: "b" });
  expect([base!.takenMs, pins().length]).toEqual([at(oldest), pinCount]);
});

test("forgetting a history leaves the others, and files that are not dkv's", async () => {
  const { objects, repository, names } = await archive(3);
  const other = await MadeUpLine.begin(repository, { history: "h10" });
  await other.base([]);
  await objects.put("h1/log/server/notes.txt", Buffer.from("mine"));
  await forgetHistory(repository, "h1", { nowMs: at(9) });
  expect(await repository.historyIds()).toEqual(["h10"]);
  expect(names("h1/")).toEqual(["h1/log/server/notes.txt"]);
});

test.each([1, 2, 3])(
  "under random writes, gaps and prunes, the kept time stays and every listed moment restores (seed %d)",
  async (seed) => {
    const random = seededBytes(seed);
    const below = (end: number) => random(2).readUInt16LE() % end;
    const { repository } = await newRepository();
    const lines = [await MadeUpLine.begin(repository)];
    for (let step = 0; step < 80; step++) {
      const line = lines.at(-1)!;
      const choice = below(12);
      await line.advance(1 + below(3), below(HOUR_MS));
      if (choice < 4) await line.base([`${below(3)}`, `${below(9)}`], line.last - below(2));
      else if (choice === 4)
        lines.push(await MadeUpLine.begin(repository, { nowMs: line.nowMs + HOUR_MS }));
      else if (choice < 7) {
        const keepMs = below(20) * HOUR_MS;
        const before = (await readSetCatalog(repository, line.ref)).spans;
        await pruneHistory(repository, "h1", { nowMs: line.nowMs, keepMs });
        const { spans } = await readSetCatalog(repository, line.ref);
        for (let timeMs = line.nowMs - keepMs; timeMs <= line.nowMs; timeMs += HOUR_MS / 4)
          expect(spanAt(spans, timeMs)?.line).toBe(spanAt(before, timeMs)?.line);
        await restoreAllListed(lines);
      }
    }
  },
);
