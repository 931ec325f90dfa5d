/** Restores of one backup, which a server in this process has made under a random load. DKV_MODEL_SEED is the seed; DKV_MODEL_RUNS counts the random moments. */

import { beforeAll, describe, expect, test } from "bun:test";
import { backupSources } from "../../src/app/backup/backup-sources.ts";
import { BaseUpload } from "../../src/backup/repository/base-upload.ts";
import { piecesOf } from "../../src/backup/repository/documents.ts";
import { eachArchivedFrame, viewsOfFrames } from "../../src/backup/repository/frames.ts";
import { baseName, logName, pieceName } from "../../src/backup/repository/names.ts";
import { choosePoint, type RestoreWish } from "../../src/backup/restore/choose-point.ts";
import { momentText } from "../../src/backup/restore/moment-text.ts";
import { restoreSet } from "../../src/backup/restore/restore-set.ts";
import { type RestoredPlace, withRestoredStore } from "../../src/backup/restore/restored-store.ts";
import { restoredUsers } from "../../src/backup/restore/restored-users.ts";
import { exportRdb } from "../../src/migration/export/rdb-export.ts";
import { readIdentity } from "../../src/store/directory/identity.ts";
import { readUsersFile } from "../../src/store/directory/users-file.ts";
import { FORMAT_MAX, readFrame, SEGMENT_HEADER_BYTES, sealFrame } from "../../src/wal/frame.ts";
import { StillClock } from "../migration/load/loading-server.ts";
import { DIRECTORY, imageOf, StartingNode } from "../migration/load/starting-node.ts";
import { restartOperations } from "../model/stream-operations.ts";
import { modelRuns } from "../model/subject.ts";
import { SimRandom } from "../sim/random.ts";
import { CrashStates } from "../support/crash-states.ts";
import type { HeldObject } from "../support/memory-objects.ts";
import { PatchCounts } from "../support/patch-counts.ts";
import type { DiskImage } from "../support/traced-file-system.ts";
import { MadeUpLine, newRepository } from "./archive-fixture.ts";
import { diskOf, inspect, type Moment, RestoreScene, SEED, SET } from "./restore-scene.ts";

restartOperations();

const USERS = [["app", "on nopass ~* +@all"]] as const;
let scene: RestoreScene;
/** The moments after the second base, after the third, and before the two flushes. */
let early: Moment;
let late: Moment;
let beforeFlushdb: Moment;
let beforeFlushall: Moment;
type HeldObjects = ReadonlyMap<string, HeldObject>;
const objectsOf: Record<"noFlush" | "oneFlush", HeldObjects> = {
  noFlush: new Map(),
  oneFlush: new Map(),
};

async function expectMoment(wish: RestoreWish, { ms, contents }: Moment) {
  const disk = diskOf();
  const notes = await scene.restore(wish, disk);
  expect(await inspect(disk, ms), `seed ${SEED}, ${ms}`).toEqual({ findings: [], contents });
  expect(disk.openFiles).toBe(0);
  return notes;
}

async function steps(count: number): Promise<Moment> {
  for (let step = 0; step < count; step++) await scene.randomStep(30);
  await scene.archiver.archiveNow();
  return scene.moments.at(-1)!;
}

beforeAll(async () => {
  scene = await new RestoreScene().start();
  scene.archiver.keepLayout({ mode: "server", sets: [] });
  // Every seed has each type, and a library.
  const each = ["SET s 1", "HSET h f 1", "RPUSH l 1", "SADD m 1", "ZADD z 1 m", "XADD x 1 f 1"];
  const library = "#!lua name=first\nredis.register_function('first', function() return 1 end)";
  await scene.step([...each.map((line) => line.split(" ")), ["FUNCTION", "LOAD", library]]);
  await steps(2);
  await scene.takeBase();
  early = await steps(2);
  const wide = Array.from({ length: 12 }, (_, at) => [`wide${at}`, `${at}`.repeat(25_000)]);
  await scene.step([
    ["MSET", ...wide.flat()],
    ["DEL", ...wide.slice(1).map(([key]) => key!)],
  ]);
  await scene.takeBase();
  scene.archiver.keepLayout({ mode: "server", sets: [], users: USERS });
  await scene.archiver.archiveNow();
  // One log object with two frames.
  await scene.step([["SET", "brief", "1", "PX", "3500"]]);
  await scene.step([["INCR", "counter"]]);
  await scene.archiver.archiveNow();
  late = await steps(1);
  objectsOf.noFlush = new Map(scene.objects.objects);
  beforeFlushdb = await scene.step([["SET", "last", "before FLUSHDB"]]);
  // The flush has the same millisecond, so only its frame tells the two apart.
  scene.moments.pop();
  scene.node.clock.nowMs -= 1000;
  await scene.step([["FLUSHDB"], ["SET", "after", "FLUSHDB"]]);
  beforeFlushall = await steps(1);
  objectsOf.oneFlush = new Map(scene.objects.objects);
  await scene.step([["FLUSHALL"]]);
  await scene.takeBase();
  await steps(1);
  await scene.stop();
});

test("a restore repeats the edits of strings and expiries", async () => {
  const own = await new RestoreScene().start();
  own.archiver.keepLayout({ mode: "server", sets: [] });
  const step = (...lines: string[]) => own.step(lines.map((line) => line.split(" ")));
  await step(`MSET short ${"s".repeat(9000)} long ${"l".repeat(50_000)}`);
  await own.takeBase();
  const { ms, contents } = await step(
    "APPEND short !",
    "EXPIRE short 9000",
    "SETBIT long 300000 1",
  );
  await own.stop();
  using counts = new PatchCounts();
  const disk = diskOf();
  await own.restore({}, disk);
  expect(await inspect(disk, ms)).toEqual({ findings: [], contents });
  expect(counts.replayedEdits).toBeGreaterThanOrEqual(3);
});

/** Runs `action` with the repository as it was earlier. */
async function withObjects<T>(earlier: HeldObjects, action: () => Promise<T>): Promise<T> {
  const { objects } = scene.objects;
  const now = new Map(objects);
  const install = (all: HeldObjects) => {
    objects.clear();
    for (const [name, held] of all) objects.set(name, held);
  };
  install(earlier);
  return await action().finally(() => install(now));
}

test("--before-flush is refused while the backup has no flush", async () => {
  const restoring = withObjects(objectsOf.noFlush, () =>
    scene.restore({ isBeforeFlush: true }, diskOf()),
  );
  await expect(restoring).rejects.toThrow("no FLUSHALL");
});

test("--before-flush restores all writes before a FLUSHDB", async () => {
  await withObjects(objectsOf.oneFlush, () => expectMoment({ isBeforeFlush: true }, beforeFlushdb));
});

test("--before-flush restores all writes before a FLUSHALL, and names the flush before that", async () => {
  expect(await expectMoment({ isBeforeFlush: true }, beforeFlushall)).toEqual([
    `the last flush is the FLUSHALL at ${momentText(beforeFlushall.ms + 1000)}`,
    expect.stringContaining(`to undo that too, use --at ${momentText(beforeFlushdb.ms - 1)}`),
  ]);
});

test.each([
  ["FLUSHALL", [["FLUSHALL"]]],
  ["FLUSHDB", [["FLUSHDB"]]],
  ["transaction", [["MULTI"], ["SET", "own", "1"], ["FLUSHDB"], ["FLUSHALL"], ["EXEC"]]],
  ["script", [["EVAL", "redis.call('SET', 'own', 1) redis.call('FLUSHALL')", "0"]]],
])("--before-flush restores the writes that shared a turn with the %s", async (_, flush) => {
  const own = await new RestoreScene().start();
  own.archiver.keepLayout({ mode: "server", sets: [] });
  const write = ["SET", "last", "1"];
  const { ms, contents } = await own.step([write]);
  await own.step([["DEL", "last"]]);
  await own.step([write, ...flush, ["SET", "later", "1"]]);
  await own.stop();
  const disk = diskOf();
  await own.restore({ isBeforeFlush: true }, disk);
  expect(await inspect(disk, ms + 2000)).toEqual({ findings: [], contents });
});

test("--at with the very time of a flush says that the flush is included", async () => {
  const atMs = beforeFlushall.ms + 1000;
  const notes = await scene.restore({ atMs }, diskOf());
  expect(notes).toEqual([expect.stringContaining(`to undo it, use --at ${momentText(atMs - 1)}`)]);
});

test("log objects may overlap, but only with the same frames", async () => {
  const { repository } = scene;
  const [line] = await repository.lines(SET);
  const entries = await Array.fromAsync(repository.logEntries(line!));
  const at = entries.findLastIndex(({ lastMs }) => lastMs < late.ms) + 1;
  const [before, last] = [entries[at - 1]!, entries[at]!];
  const restore = async () => {
    const disk = diskOf();
    await restoreSet(
      repository,
      { ...line!, index: last.last },
      { fileSystem: disk, directory: DIRECTORY },
    );
    return filesOf(disk.image());
  };
  const both = Buffer.concat([
    (await repository.readLog(before)).bytes,
    (await repository.readLog(last)).bytes,
  ]);
  const frames = viewsOfFrames(both);
  let overlapStart = 0;
  eachArchivedFrame(frames, (start) => {
    if (readFrame(frames, start).index === before.last) overlapStart = start;
  });
  const restoreOverlapping = () =>
    without([logName(last)], async () => {
      await repository.putLog(line!, frames.bytes.subarray(overlapStart));
      return await restore();
    });
  expect(before.first).toBeLessThan(before.last);
  expect(await restoreOverlapping()).toEqual(await restore());
  // The same indexes in another chain, as from a log that went another way.
  let previous = 0n;
  eachArchivedFrame(frames, (start, end) => {
    previous = sealFrame(frames, start, end, previous, readFrame(frames, start));
  });
  await expect(restoreOverlapping()).rejects.toThrow("the frame before it is another one");
});

test("a damaged log object gives way to others with the same frames", async () => {
  const { repository } = scene;
  const [line] = await repository.lines(SET);
  const entries = await Array.fromAsync(repository.logEntries(line!));
  const at = entries.findLastIndex(({ lastMs }) => lastMs < late.ms);
  const pair = entries.slice(at, at + 2);
  const frames = await Promise.all(
    pair.map(async (each) => (await repository.readLog(each)).bytes),
  );
  const within = scene.moments.find(({ ms }) => ms === pair[0]!.firstMs)!;
  expect(within.ms).toBeLessThan(pair[0]!.lastMs);
  const restoreBoth = async () => {
    await repository.putLog(line!, Buffer.concat(frames));
    for (const atMs of [within.ms, pair[0]!.lastMs]) {
      const moment = scene.moments.find(({ ms }) => ms === atMs)!;
      const disk = diskOf();
      await scene.restore({ atMs }, disk);
      expect((await inspect(disk, atMs)).contents).toEqual(moment.contents);
    }
  };
  await without([logName(pair[0]!)], restoreBoth, true);
});

test("a restore keeps no table of another base, though both bases have the same frame", async () => {
  const { repository } = await newRepository();
  const line = await MadeUpLine.begin(repository);
  await line.base(["of one writer"], 0);
  line.nowMs++;
  const newer = await line.base(["of the next one", "damaged"], 0);
  const piece = piecesOf(await repository.readBase(newer)).at(-1)!;
  await repository.objects.put(pieceName(line.ref, piece.id), Buffer.from("rot"));
  const fileSystem = diskOf();
  await restoreSet(repository, { ...line.ref, index: 0 }, { fileSystem, directory: DIRECTORY });
  expect(`${Buffer.from(fileSystem.image().get(`${DIRECTORY}/tables/0.table`)!)}`).toBe(
    "of one writer",
  );
});

test("a restore refuses a base of a later format, and a disk without room for the tables", async () => {
  const { repository } = await newRepository();
  const line = await MadeUpLine.begin(repository);
  const fileSystem = diskOf();
  const restore = () =>
    restoreSet(repository, { ...line.ref, index: 0 }, { fileSystem, directory: DIRECTORY });
  await line.base(["table"]);
  fileSystem.freeBytes = () => 4;
  await expect(restore()).rejects.toThrow("the tables need 5 bytes");
  const upload = await BaseUpload.begin(repository, line.ref);
  await upload.commit({ ...(await line.send(upload, [])), format: FORMAT_MAX + 1 });
  await expect(restore()).rejects.toThrow("restore it with a newer version");
});

test("a restore fails if its last table cannot be finished, or if a piece has other bytes than its name", async () => {
  const { repository } = await newRepository();
  const line = await MadeUpLine.begin(repository);
  const [piece] = piecesOf(await repository.readBase(await line.base(["table"])));
  const fileSystem = diskOf();
  const restore = () =>
    restoreSet(repository, { ...line.ref, index: 0 }, { fileSystem, directory: DIRECTORY });
  const rename = fileSystem.rename.bind(fileSystem);
  fileSystem.rename = (from, to) => {
    if (to.endsWith(".table")) throw new Error("the disk has failed");
    rename(from, to);
  };
  await expect(restore()).rejects.toThrow("the disk has failed");
  await repository.write(pieceName(line.ref, piece!.id), Buffer.from("other"));
  await expect(restore()).rejects.toThrow("does not have the content of its name");
});

test("a server's restore passes over the line of a copy that has stopped, and says so", async () => {
  const { repository } = await newRepository();
  const original = await MadeUpLine.begin(repository);
  await original.base([]);
  const copy = await MadeUpLine.begin(repository, { nowMs: original.nowMs + 1000 });
  await copy.base([]);
  copy.write(1000, [0, 1024]);
  await copy.archive();
  await original.advance(5);
  original.write(1000, [0, 1024]);
  await original.archive();
  const choose = async (wish: RestoreWish) => {
    const notes: string[] = [];
    const { line } = await choosePoint(repository, copy.ref, wish, (text) => notes.push(text));
    return [line, notes.some((text) => text.includes("a copy"))];
  };
  const { line } = original.ref;
  for (const wish of [{}, { isBeforeFlush: true }, { atMs: copy.nowMs }]) {
    expect(await choose(wish)).toEqual([line, true]);
    expect(await choose({ ...wish, line: copy.ref.line })).toEqual([copy.ref.line, false]);
  }
  await original.advance(1, 3_600_000);
  expect(await choose({})).toEqual([line, true]);
  const afterGap = await MadeUpLine.begin(repository, { nowMs: original.nowMs + 1 });
  await afterGap.base([]);
  expect(await choose({})).toEqual([afterGap.ref.line, false]);
  await expect(choose({ line: "other" })).rejects.toThrow(`name one of ${line}, ${copy.ref.line}`);
});

test("a random moment equals what the server had then, and check is clean", async () => {
  const random = new SimRandom(SEED);
  const types = new Set(
    scene.moments.flatMap(({ contents }) => contents.keys.map(({ type }) => type)),
  );
  expect([...types].sort()).toEqual(["hash", "list", "set", "stream", "string", "zset"]);
  expect(late.contents.libraries).not.toEqual([]);
  for (let run = 0; run < modelRuns(2); run++) {
    const moment = random.pick(scene.moments.slice(0, -1));
    await expectMoment({ atMs: moment.ms + random.pick([0, random.below(400)]) }, moment);
  }
  const atMs = scene.moments[0]!.ms - 1;
  await expectMoment({ atMs }, { ms: atMs, contents: { keys: [], libraries: [] } });
});

test("a restored directory has the newest users unless it asks for old ones, and an id of its own", async () => {
  const disks = [diskOf(), diskOf(), diskOf()];
  await scene.restore({ atMs: early.ms }, disks[0]!, { takesOldUsers: true });
  await scene.restore({ atMs: early.ms }, disks[1]!);
  await scene.restore({ atMs: late.ms }, disks[2]!, { skipsUsers: true });
  const users = disks.map((disk) => readUsersFile(disk, DIRECTORY)?.lines);
  expect(users).toEqual([undefined, new Map(USERS), undefined]);
  const identities = [scene.node.fileSystem, ...disks].map((disk) => readIdentity(disk, DIRECTORY));
  expect(new Set(identities.map(({ directoryId }) => directoryId)).size).toBe(4);
});

test("a log file begins at each frame before which the writer ended a segment with images", async () => {
  const disk = diskOf();
  const bases = (await scene.repository.bases(SET)).slice(1).map(baseName);
  await without(bases, () => scene.restore({}, disk));
  const files = [...disk.image()].filter(([path]) => path.endsWith(".log"));
  let flagged = 0;
  for (const [path, bytes] of files) {
    const views = viewsOfFrames(bytes);
    let records = 0;
    for (let at = SEGMENT_HEADER_BYTES; at < bytes.length; at += views.words[(at >>> 2) + 1]!) {
      const { endsImages, recordCount } = readFrame(views, at);
      if (endsImages === true) flagged++;
      expect(endsImages === true && records > 0, path).toBe(false);
      expect(at === SEGMENT_HEADER_BYTES || bytes.length <= 256 * 1024, path).toBe(true);
      records += recordCount;
    }
  }
  expect(flagged).toBeGreaterThan(0);
  expect((await inspect(disk, scene.moments.at(-1)!.ms)).contents).toEqual(
    scene.moments.at(-1)!.contents,
  );
});

test("an export keeps the keys that have expired since, also if the store has to be changed first", async () => {
  const moment = scene.moments.findLast(({ contents }) =>
    contents.keys.some((key) => key.expiresAtMs! < 4e12),
  )!;
  const clock = new StillClock();
  clock.nowMs = moment.ms + 3_600_000;
  const nothing = () => undefined;
  let scratches = 0;
  const set = {
    point: await choosePoint(scene.repository, SET, { atMs: moment.ms }, nothing),
    settle: (place: RestoredPlace) =>
      withRestoredStore(place, (store) => store.runUnit(() => void store.feeds.open("any", false))),
  };
  const sources = backupSources(scene.repository, [set], {
    ...{ clock, fileSystem: diskOf(), makeScratch: () => `/scratch${scratches++}` },
    ...{ note: nothing, onRecovering: nothing, onRestoring: nothing },
  });
  const { keyCount } = await exportRdb(sources, {
    ...{ dialect: undefined, commandSpool: undefined, isFunctionsOnly: false, nowMs: moment.ms },
    ...{ dropped: [], write: async () => undefined, onProgress: nothing, note: nothing },
  });
  expect(keyCount).toBe(moment.contents.keys.length);
});

describe("the directory", () => {
  test.each(["dump.rdb", "wal/000000000001.log", "IDENTITY"])(
    "is refused with %s in it",
    async (name) => {
      const disk = diskOf(imageOf({ [name]: "x" }));
      await expect(scene.restore({}, disk)).rejects.toThrow(`is not empty: it has ${name}`);
      expect(disk.changeCount).toBe(0);
    },
  );

  test("may have lost+found, and is refused once it is restored", async () => {
    const disk = diskOf(imageOf({ "lost+found": "", LOCK: "" }));
    await scene.restore({}, disk);
    await expect(scene.restore({}, disk)).rejects.toThrow("it has a finished restore");
  });

  test("loses the stamps of a former store, one of whose volumes is new", async () => {
    const stamp = "STAMP-0123456789abcdef-3-1800000000000";
    const disk = diskOf(imageOf({ [stamp]: "", [`tables/${stamp}`]: "" }));
    await scene.restore({}, disk);
    await (await new StartingNode(disk.image()).start()).stop();
    expect(filesOf(disk.image())).toEqual(await filesAt({}));
  });

  test("is not served before the switch, and then takes a restore of another moment", async () => {
    const disk = diskOf();
    const settle = () => Promise.reject(new Error("killed"));
    await expect(scene.restore({ atMs: late.ms }, disk, { settle })).rejects.toThrow("killed");
    await expect(new StartingNode(disk.image()).start()).rejects.toThrow(
      "run the same dkv restore again",
    );
    await scene.restore({ atMs: early.ms }, disk);
    expect(filesOf(disk.image())).toEqual(await filesAt({ atMs: early.ms }));
  });

  test("keeps its whole files when a restore continues", async () => {
    const wish = { atMs: late.ms };
    const disk = diskOf();
    const onProgress = (done: number, total: number) => {
      if (
        done > total * 0.9 &&
        disk.list(`${DIRECTORY}/tables`).some((name) => name.endsWith(".table"))
      )
        throw new Error("killed");
    };
    await expect(scene.restore(wish, disk, { onProgress })).rejects.toThrow("killed");
    const totals: number[] = [];
    for (const each of [diskOf(), disk]) {
      let last = 0;
      await scene.restore(wish, each, { onProgress: (done) => (last = done) });
      totals.push(last);
    }
    expect(totals[1]).toBeLessThan(totals[0]!);
    expect(filesOf(disk.image())).toEqual(await filesAt(wish));
  });
});

/** The name and a hash of each file. The ids of directories are left out. */
function filesOf(image: DiskImage): string[] {
  return [...image]
    .map(([path, bytes]) => {
      const text = /IDENTITY|RESTORED/.test(path) && Buffer.from(bytes).toString();
      return `${path} ${Bun.hash(text === false ? bytes : text.replace(/"directoryId":"\w+"/, ""))}`;
    })
    .sort();
}

async function filesAt(wish: RestoreWish): Promise<string[]> {
  const disk = diskOf();
  await scene.restore(wish, disk);
  return filesOf(disk.image());
}

test("after a loss of power at any step, no server starts on a part, and the restore continues", async () => {
  const wish = { atMs: early.ms };
  const expected = await filesAt(wish);
  // It replaces an unfinished restore of another moment.
  const other = diskOf();
  const settle = () => Promise.reject(new Error("killed"));
  await expect(scene.restore({}, other, { settle })).rejects.toThrow("killed");
  const random = new SimRandom(SEED);
  for (const disk of [diskOf(), diskOf(other.image())]) {
    const states = new CrashStates(disk);
    await scene.restore(wish, disk);
    for (const [at, { change }] of disk.trace.entries()) {
      states.add(change);
      const { name, image } = states.choose(() => random.below(1000) / 1000);
      const has = (file: string) => image.has(`${DIRECTORY}/${file}`);
      const where = `seed ${SEED}, change ${at}, ${name}`;
      const hasData = [...image.keys()].some((path) => /\.(log|table)$/.test(path));
      expect(has("RESTORED") || has("RESTORING") || !hasData, where).toBe(true);
      // An older version knows no RESTORING, and refuses CURRENT without IDENTITY.
      expect(has("tables/CURRENT") || !hasData, where).toBe(true);
      const again = diskOf(image);
      if (!has("RESTORED")) await scene.restore(wish, again);
      expect(filesOf(again.image()), where).toEqual(expected);
    }
    for (const { image } of states.states(() => 0.5)) expect(filesOf(image)).toEqual(expected);
  }
});

/** Runs `action` while the objects are missing, or have a changed byte. */
function without<T>(names: readonly string[], action: () => Promise<T>, isChanged = false) {
  const objects = new Map(scene.objects.objects);
  for (const name of names) {
    const held = objects.get(name)!;
    const bytes = Buffer.from(held.bytes);
    bytes[bytes.length >> 1]! ^= 1;
    if (isChanged) objects.set(name, { ...held, bytes });
    else objects.delete(name);
  }
  return withObjects(objects, action);
}

describe("a moment that the backup lacks", () => {
  const failure = (wish: RestoreWish) =>
    scene.restore(wish, diskOf()).then(
      () => "restored",
      (error: Error) => error.message,
    );
  const offered = (message: string) =>
    [...message.matchAll(/--at (\S+Z)/g)].map(([, text]) => Date.parse(text!));

  /** The nearest moments have to be on both sides, and have to restore. */
  async function expectNearest(atMs: number, text: string, sides = [-1, 1]): Promise<void> {
    const message = await failure({ atMs });
    expect(message).toContain(text);
    expect(offered(message).map((ms) => Math.sign(ms - atMs))).toEqual(sides);
    for (const ms of offered(message)) expect(await failure({ atMs: ms })).toBe("restored");
  }

  async function entryAt(ms: number) {
    const [line] = await scene.repository.lines(SET);
    const entries = await Array.fromAsync(scene.repository.logEntries(line!));
    return logName(entries.find(({ lastMs }) => lastMs >= ms)!);
  }

  test("before its start and after its end is refused with the nearest one", async () => {
    await expectNearest(scene.moments[0]!.ms - 5000, "before the start", [1]);
    await expectNearest(scene.moments.at(-1)!.ms + 5000, "after the end", [-1]);
  });

  test("in a gap is refused with the moments on both sides", async () => {
    await without([await entryAt(early.ms)], () => expectNearest(early.ms, "in a gap"));
  });

  test("after a changed log object is refused with that object's name", async () => {
    const name = await entryAt(early.ms);
    await without([name], () => expectNearest(early.ms + 1000, name), true);
  });

  test("at its end is not replaced by an earlier one without a word", async () => {
    const { ms } = scene.moments.at(-1)!;
    const message = await without([await entryAt(ms)], () => failure({}));
    expect(message).toContain("is missing, so the newest writes cannot be restored");
    expect(offered(message)).toHaveLength(1);
  });

  test("from a damaged base comes from an older one, as long as there is one", async () => {
    const bases = await scene.repository.bases(SET);
    const base = bases.findLast(({ takenMs }) => takenMs <= late.ms)!;
    const piece = pieceName(SET, piecesOf(await scene.repository.readBase(base)).at(-1)!.id);
    const notes = await without([piece], () => expectMoment({ atMs: late.ms }, late), true);
    expect(notes).toEqual([expect.stringMatching(`${piece} .* an older base was used`)]);
    const older = bases.slice(0, bases.indexOf(base)).map(baseName);
    await without([piece, ...older], () => expectNearest(late.ms, piece, [1]), true);
  });
});

test("the newest users are those of the history that has continued the restored one, and not of a drill", async () => {
  const { repository } = scene;
  const original = await repository.history(SET.history);
  const namesAt = async (atMs?: number) => [
    ...(await restoredUsers(repository, SET.history, atMs)).keys(),
  ];
  const add = async (id: string, createdMs: number, user?: string) => {
    const origin = { history: SET.history, timeMs: early.ms };
    await repository.putHistory({ ...original, id, createdMs, origin });
    await repository.putLayout(id, createdMs, {
      mode: "server",
      sets: [],
      users: user === undefined ? undefined : [[user, "on"]],
    });
  };
  const endMs = scene.node.clock.nowMs;
  await add("drill", early.ms + 1, "tester");
  await add("without", endMs + 1000);
  expect(await namesAt()).toEqual(["app"]);
  await add("successor", endMs + 2000, "renamed");
  expect([await namesAt(), await namesAt(late.ms)]).toEqual([["renamed"], ["app"]]);
});
