/** Logs with the frame that dkv 0.2.0 wrote for a key beyond 65,535 bytes: the start, `check`, and `repair`. */
import { describe, expect, test } from "bun:test";
import { runRepair } from "../../../src/app/directory/repair-command.ts";
import { RecordType } from "../../../src/base/record/record.ts";
import { cutLog } from "../../../src/store/repair/cut-log.ts";
import { listGivenUp } from "../../../src/store/repair/given-up.ts";
import { planCut, readDirectory } from "../../../src/store/repair/plan-cut.ts";
import type { Store } from "../../../src/store/store.ts";
import { EpochRuns, readEpochs } from "../../../src/wal/epoch-runs.ts";
import { PoisonedFrameError } from "../../../src/wal/frame.ts";
import { CrashStates } from "../../support/crash-states.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { partsOf } from "../../support/store-parts.ts";
import type { DiskImage } from "../../support/traced-file-system.ts";
import {
  checkOf,
  DIRECTORY,
  Disk,
  fillSegment,
  flushAll,
  has,
  inFrame,
  openOn,
  put,
  putOverlongKey,
} from "../door-support.ts";
import { sizeOf } from "../store-support.ts";

const LONG_KEY = "k".repeat(70_000);

interface Poisoned {
  readonly image: DiskImage;
  readonly frame: number;
}

interface Steps {
  before?(store: Store): Promise<void>;
  after?(store: Store): Promise<void>;
}

/** A directory with the key "kept", a poisoned frame with three keys, and the key "later". */
async function poisoned({ before, after }: Steps = {}): Promise<Poisoned> {
  const disk = new Disk();
  const store = await openOn(disk);
  await put(store, "kept", "yes");
  await before?.(store);
  const frame = await putOverlongKey(store, LONG_KEY);
  await put(store, "later", "no");
  await after?.(store);
  await partsOf(store).lsm.waitIdle();
  await store.close();
  return { image: disk.image(), frame };
}

function planOf(disk: Disk, cutAt?: number) {
  return planCut(readDirectory(disk, DIRECTORY), cutAt);
}

/** Those of `names` that the directory has. Checks that it takes a write, flushes it and is clean. */
async function keysAfterStart(disk: Disk, names: readonly string[]): Promise<string[]> {
  expect(checkOf(disk).damage).toEqual([]);
  let store = await openOn(disk);
  await put(store, "new", "yes");
  await flushAll(store);
  await store.close();
  expect(checkOf(disk).damage).toEqual([]);
  store = await openOn(disk);
  const found: string[] = [];
  for (const name of names) if (await has(store, name)) found.push(name);
  expect([await has(store, "new"), await sizeOf(store)]).toEqual([true, found.length + 2]);
  await store.close();
  return found;
}

const NAMES = ["kept", "early", "first", "last", "later"];
const asNode = (image: DiskImage): Disk =>
  new Disk(new Map([...image, [`${DIRECTORY}/MEMBER`, new Uint8Array(1)]]));

async function removeAll(store: Store): Promise<void> {
  await inFrame(store, () => store.keyspace.removeAll());
  partsOf(store).log.syncNow();
  store.onCommitted();
  while (partsOf(store).lsm.committedSequence < partsOf(store).log.nextSequence) await Bun.sleep(0);
}

test("a start and check name the poisoned frame, and the start leaves the log as it is", async () => {
  const { image, frame } = await poisoned();
  const disk = new Disk(image);
  const error = await openOn(disk).catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(PoisonedFrameError);
  expect(error).toMatchObject({ index: frame });
  const log = `${DIRECTORY}/wal/000000000001.log`;
  expect(disk.image().get(log)).toEqual(image.get(log)!);
  expect(checkOf(disk)).toMatchObject({ poisonedFrame: frame, damageCount: 1 });
});

test("a cut lists no key for a receipt, and keeps those before it", async () => {
  const logReceipt = async (store: Store): Promise<void> => {
    const bytes = Buffer.from("+OK\r\n");
    const reply = { number: 1, bytes, start: 0, end: bytes.length };
    await inFrame(store, () =>
      store.receipts.append({ sender: 1, ...reply, earlier: bytes, earlierBytes: 0 }, false),
    );
  };
  const disks = [await poisoned(), await poisoned({ before: logReceipt, after: logReceipt })].map(
    ({ image }) => new Disk(image),
  );
  const [plain, given] = disks.map((disk) => listGivenUp(planOf(disk)!));
  const { keys, recordCount } = plain!;
  expect(given).toMatchObject({ keys, recordCount: recordCount + 1, unreadableCount: 0 });
  cutLog(planOf(disks[1]!)!);
  expect(await keysAfterStart(disks[1]!, NAMES)).toEqual(["kept"]);
});

test("a start after a cut drops the later epochs that an unfinished flush has stored", async () => {
  const { image, frame } = await poisoned();
  const disk = new Disk(image);
  const kept = { epoch: 0, first: 1 };
  const wal = `${DIRECTORY}/wal`;
  new EpochRuns([kept, { epoch: 2, first: frame + 1 }]).keepBefore(disk, wal, frame + 2);
  cutLog(planOf(disk, frame)!);
  await (await openOn(disk)).close();
  expect(readEpochs(disk, wal)).toEqual([kept]);
});

const CASES: Record<
  string,
  Steps & { readonly kept: readonly string[]; readonly cutsEarly?: boolean }
> = {
  "in the log's only file": { kept: ["kept"] },
  "before two more files": {
    after: async (store) => {
      await fillSegment(store);
      await fillSegment(store);
    },
    kept: ["kept"],
  },
  "that is the first frame left after a flush": {
    before: async (store) => {
      expect(partsOf(store).segments.roll()).toBe(true);
      await partsOf(store).segments.flush();
    },
    after: async (store) => {
      const { log } = partsOf(store);
      await store.pipeline.settle();
      store.pipeline.requestSync();
      await store.pipeline.settle();
      expect(log.firstIndex).toBe(2);
    },
    kept: ["kept"],
  },
  "before a FLUSHALL that has removed tables": { before: flushAll, after: removeAll, kept: [] },
  "in a later file than the cut": {
    before: async (store) => {
      await put(store, "early", "no");
      await fillSegment(store);
    },
    after: fillSegment,
    kept: ["kept"],
    cutsEarly: true,
  },
};

describe.each(Object.keys(CASES))("a poisoned frame %s", (name) => {
  const { kept, cutsEarly, ...steps } = CASES[name]!;

  test("is cut off, whenever the power fails during the repair", async () => {
    const { image, frame } = await poisoned(steps);
    const cutAt = cutsEarly ? 2 : frame;
    const disk = new Disk(image);
    cutLog(planOf(disk, cutAt)!);
    const logOf = (files: DiskImage) =>
      [...files]
        .filter(([path]) => path.endsWith(".log"))
        .map(([path, bytes]) => `${path} ${Bun.hash(bytes)}`)
        .sort();
    const repaired = logOf(disk.image());
    const changed = logOf(image).filter((file) => !repaired.includes(file));
    const states = new CrashStates(disk);
    const outcomes = new Set<string>();
    for (const { change } of disk.trace) {
      states.add(change);
      for (const state of states.states(() => 0.4)) {
        const crashed = new Disk(state.image);
        const plan = planOf(crashed, cutAt);
        outcomes.add(plan === undefined ? "repaired" : "poisoned");
        if (plan !== undefined) {
          expect(checkOf(crashed).poisonedFrame).toBe(plan.poisonedIndex);
          cutLog(plan);
        }
        const files = crashed.image();
        expect(logOf(files), state.name).toEqual(repaired);
        const saved = [...files]
          .filter(([path]) => path.includes("/wal.cut/"))
          .map(([, bytes]) => `${Bun.hash(bytes)}`);
        for (const file of changed) expect(saved, state.name).toContain(file.split(" ")[1]!);
      }
    }
    expect([...outcomes]).toEqual(["poisoned", "repaired"]);
    expect([...states.states(() => 0.4)].length, "all is synced").toBe(1);
    expect(await keysAfterStart(disk, NAMES)).toEqual([...kept]);
  });
});

describe("planCut", () => {
  test("refuses a frame that is in tables, and one after the poisoned frame", async () => {
    const { image, frame } = await poisoned({ before: flushAll });
    expect(() => planOf(new Disk(image), 1)).toThrow("frame 1 is already in tables");
    expect(() => planOf(new Disk(image), frame + 1)).toThrow(`use --cut-at ${frame}`);
  });

  test("refuses cuts after which the nodes of a cluster would differ", async () => {
    const { image, frame } = await poisoned();
    expect(planOf(asNode(image), frame)).toBeDefined();
    expect(() => planOf(asNode(image), 1)).toThrow("must all be cut at the poisoned frame");
    const flushed = await poisoned({ before: flushAll, after: removeAll });
    expect(() => planOf(asNode(flushed.image))).toThrow("has already removed tables");
  });

  test("does not cut again what was written after a repair", async () => {
    const { image, frame } = await poisoned();
    const disk = new Disk(image);
    cutLog(planOf(disk, frame)!);
    const store = await openOn(disk);
    await put(store, "new", "yes");
    await store.close();
    expect(planOf(disk, frame)).toBeUndefined();
  });
});

test.each([
  ["log", () => Promise.resolve()],
  ["tables", flushAll],
])("listGivenUp names databases by a SWAPDB in the %s", async (place, flush) => {
  const { image } = await poisoned({
    before: async (store) => {
      await inFrame(store, () => store.databases.swap(3, 200));
      await flush(store);
      await store.pipeline.settle();
    },
    after: (store) => put(store, "swapped", "no", 3),
  });
  expect(image.has(`${DIRECTORY}/wal/000000000001.log`)).toBe(place === "log");
  const { keys, unreadableCount } = listGivenUp(planOf(new Disk(image))!);
  expect(keys.map(({ database, name }) => `${database} ${name}`)).toEqual([
    "0 first",
    `0 ${LONG_KEY}`,
    "0 last",
    "0 later",
    "3 swapped",
  ]);
  expect(unreadableCount).toBe(0);
});

describe("a key beyond 65,535 bytes that is in tables", () => {
  async function flushed(key: string, types: readonly number[]) {
    const disk = new Disk();
    const store = await openOn(disk);
    partsOf(store).log.retain({ from: 0, bytesMax: Number.POSITIVE_INFINITY });
    const frame = await putOverlongKey(store, key, types);
    await flushAll(store);
    await store.close();
    return { disk, frame };
  }

  test.each([
    [70_000, [RecordType.PACKED]],
    [70_000, [RecordType.CHUNK, RecordType.PAGED]],
    [140_000, [RecordType.CHUNK, RecordType.PAGED]],
  ])("is no damage, and the directory starts (%i bytes, types %p)", async (bytes, types) => {
    const { disk } = await flushed("k".repeat(bytes), types);
    const report = checkOf(disk);
    expect(report.damage).toEqual([]);
    expect(report.notes.filter(({ message }) => message.includes("65,535"))).toHaveLength(1);
    expect(planOf(disk)).toBeUndefined();
    const store = await openOn(disk);
    expect(await has(store, "last")).toBe(true);
    await store.close();
  });

  test("is not sent to other nodes, though the log still has its frame", async () => {
    const { disk, frame } = await flushed(LONG_KEY, [RecordType.PACKED]);
    const store = await openOn(disk, { commitIndex: 0, retainBytesMax: Number.POSITIVE_INFINITY });
    const { log } = partsOf(store);
    expect([log.segments[0]!.firstIndex, log.firstIndex]).toEqual([frame, frame + 1]);
    expect(await log.readFrames(frame, frame, 1)).toBeUndefined();
    expect(await log.readFrames(frame + 1, frame + 1, 1)).toMatchObject({ first: frame + 1 });
    await store.close();
  });
});

test("repair lists 20 keys as text whatever their bytes, and all with --all", async () => {
  const { image } = await poisoned({
    after: async (store) => {
      await put(store, Buffer.from([0x1b, 0xff, 0x0a, 0x22]), "no");
      for (let i = 0; i < 30; i++) await put(store, `key:${i}`, "no");
    },
  });
  const disk = new Disk(image);
  const run = async (...argv: string[]) => {
    let text = "";
    const output = {
      write: (part: string) => {
        text += part;
      },
    };
    const environment = {
      fileSystem: disk,
      stdout: output,
      stderr: output,
      command: "dkv",
      clock: new SimulatedClock(0),
      userId: 1,
      ownerOf: () => 2,
    };
    return { status: await runRepair([DIRECTORY, ...argv], environment), text };
  };
  const { status, text } = await run();
  expect(status).toBe(1);
  expect(text).toContain('db 0   "\\x1b\\xff\\n\\""\n');
  expect(text).toContain('k"… (70,000 bytes)\n');
  expect(text).toContain("and 15 more keys");
  expect(text.length).toBeLessThan(1500);
  expect((await run("--all")).text).toContain(`"${LONG_KEY}"\n`);
  expect((await run("--all")).text).toContain('"key:29"');
  expect(await run("--yes")).toEqual({
    status: 2,
    text: expect.stringContaining("Run repair as user 2"),
  });
  expect((await run("--cut-at", "0")).status).toBe(2);
  expect(disk.trace).toEqual([]);
});
