/** The RDB file of SAVE, BGSAVE, the rules of `save` and a stop. */
import { afterAll, expect, spyOn, test } from "bun:test";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { Readable } from "node:stream";
import { readSmallFile, writeSmallFile } from "../../../src/base/disk/whole-files.ts";
import {
  type ProcessMemory,
  SystemProcessMemory,
} from "../../../src/base/memory/process-memory.ts";
import * as programs from "../../../src/base/process/own-program.ts";
import { Config } from "../../../src/config/config.ts";
import { DumpFile } from "../../../src/migration/export/dump-file.ts";
import { SnapshotExports } from "../../../src/migration/export/snapshot-export.ts";
import * as snapshots from "../../../src/store/directory/snapshot.ts";
import { string } from "../../commands/dump/old-encodings.ts";
import { HAS_REDIS } from "../../model/subject.ts";
import { CrashStates, seededRandom } from "../../support/crash-states.ts";
import { until } from "../../support/dkv-cluster.ts";
import type { DiskImage } from "../../support/traced-file-system.ts";
import { keyOf, rdbOf } from "../load/rdb-bytes.ts";
import { DIRECTORY, imageOf, StartingNode } from "../load/starting-node.ts";
import { ExportScene, run } from "./export-support.ts";

const rdbWith = (value: string) => rdbOf("REDIS0010", keyOf(0, "from", string(value)));
const DUMP = `${DIRECTORY}/dump.rdb`;
const scene = new ExportScene();

afterAll(() => scene.stop());

test.skipIf(!HAS_REDIS)(
  "a job made for Redis gets a new dump.rdb after an import",
  async () => {
    const dump = scene.path("data/dump.rdb");
    mkdirSync(scene.path("data"));
    writeFileSync(dump, rdbWith("redis"));
    chmodSync(dump, 0o640);
    const { port } = await scene.dkv("data", "--appendfsync", "no");
    const info = async () => `${await run(port, "INFO persistence")}`;
    await until("the import has ended", async () => (await info()).includes("\nloading:0"));

    const busy = "-ERR Background save already in progress";
    const replies = await run(port, "SET own 1", "BGSAVE", "BGSAVE", "SAVE", "INFO persistence");
    expect(replies).toEqual([
      ...["OK", "Background saving started", busy, busy],
      expect.stringMatching(/since_last_save:[1-9].*rdb_bgsave_in_progress:1/s),
    ]);
    await until("the save has ended", async () => (await info()).includes("bgsave_in_progress:0"));
    expect(await info()).toMatch(/since_last_save:0.*bgsave_status:ok.*rdb_saves:1/s);
    expect(readFileSync(`${dump}.before-dkv`)).toEqual(rdbWith("redis"));
    expect(statSync(dump).mode & 0o777).toBe(0o640);
    const first = readFileSync(dump);
    const [firstSeconds] = await run(port, "LASTSAVE");

    mkdirSync(`${dump}.dkv-part`);
    const refusal = expect.stringMatching(/^-ERR cannot save: /);
    expect(await run(port, "SAVE", "LASTSAVE")).toEqual([refusal, firstSeconds!]);
    rmSync(`${dump}.dkv-part`, { recursive: true });
    expect(await info()).toContain("rdb_last_bgsave_status:err");
    expect([readFileSync(dump), existsSync(`${dump}.dkv-part`)]).toEqual([first, false]);

    const queued = await run(port, "MULTI", "BGSAVE", "SET later 2", "EXEC");
    expect(queued.at(-1)).toEqual(["Background saving scheduled", "OK"]);
    await until("the save has ended", async () => (await info()).includes("rdb_saves:2"));
    expect(await info()).toContain("rdb_last_bgsave_status:ok");
    expect(existsSync(`${dump}.before-dkv.2`)).toBe(false);
    const redis = await scene.redis("redis-server", "data/dump.rdb");
    expect(await run(redis.port, "MGET from own later")).toEqual([["redis", "1", "2"]]);
  },
  300_000,
);

/** Lets a node's DumpFile write `bytes`, in place of the child's. */
function writeDump(node: StartingNode, bytes: Buffer | Buffer[], config = node.parts.config) {
  const exports: Pick<SnapshotExports, "run"> = {
    async run(_server, receiver) {
      try {
        for (const chunk of [bytes].flat()) await receiver.take(chunk);
        await receiver.finish();
        return undefined;
      } catch (error) {
        return (error as Error).message;
      }
    },
  };
  const { fileSystem } = node;
  // The disk in memory has no links, and a copy is as good.
  const tryLink = (from: string, to: string): boolean => {
    writeSmallFile(fileSystem, `${to}.new`, readSmallFile(fileSystem, from), "synced");
    fileSystem.rename(`${to}.new`, to);
    return true;
  };
  const wish = { isLast: false, isWanted: () => true };
  return new DumpFile({ ...node.parts, config, exports, tryLink }).write(undefined as never, wish);
}

async function imageAfterStart(
  files: Record<string, Buffer | string>,
  flags: string[] = [],
): Promise<DiskImage> {
  const node = await new StartingNode(imageOf(files), flags).start();
  await node.stop();
  return node.fileSystem.image();
}

test("after a loss of power at any step Redis finds whole files, its own are kept, and dkv starts", async () => {
  const flags = ["--appendonly", "yes"];
  const [original, ...own] = ["redis", "one", "two"].map(rdbWith);
  const files = {
    "dump.rdb": original!,
    "appendonlydir/appendonly.aof.manifest": "file base seq 1 type b\n",
    "appendonlydir/base": original!,
  };
  const node = new StartingNode(await imageAfterStart(files, flags), flags);
  for (const bytes of own) expect(await writeDump(node, bytes)).toBeUndefined();
  const disk = new CrashStates(node.fileSystem);
  const images = new Map<string, DiskImage>();
  const random = seededRandom(1);
  for (const { change } of node.fileSystem.trace) {
    disk.add(change);
    for (const { image } of disk.states(random)) {
      const read = [...image].filter(([path]) => !/\.(new|dkv-part)$/.test(path));
      images.set(`${read.map(([path, bytes]) => path + Bun.hash(bytes)).sort()}`, image);
    }
  }
  expect(images.size).toBeGreaterThan(10);
  for (const image of images.values()) {
    const next = new StartingNode(image, flags);
    const read = (name: string) => Buffer.from(image.get(`${DIRECTORY}/${name}`) ?? []);
    const [, base] = `${read("appendonlydir/appendonly.aof.manifest")}`.split(" ");
    for (const name of ["dump.rdb", `appendonlydir/${base}`])
      expect([original, ...own]).toContainEqual(read(name));
    expect(["dump.rdb", "dump.rdb.before-dkv"].map(read)).toContainEqual(original!);
    expect((await next.contents()).keys).toMatchObject([{ value: "redis" }]);
    expect([next.warnings, next.fileSystem.exists(`${DUMP}.dkv-part`)]).toEqual(["", false]);
  }
  expect(
    Buffer.from(node.fileSystem.image().get(`${DIRECTORY}/appendonlydir.before-dkv/base`)!),
  ).toEqual(original!);
});

test("a start imports dkv's own file only where its store is gone", async () => {
  const node = new StartingNode(await imageAfterStart({}));
  await writeDump(node, rdbWith("dkv"));
  const image = node.fileSystem.image();
  const beside = new StartingNode(image);
  expect([(await beside.contents()).keys, beside.warnings]).toEqual([[], ""]);

  const left = new Map([...image].filter(([path]) => !/IDENTITY|\/wal\/|\/tables\//.test(path)));
  expect((await new StartingNode(left).contents()).keys).toMatchObject([{ value: "dkv" }]);
  const replaced = new Map([...image, [DUMP, rdbWith("operator")]]);
  expect((await new StartingNode(replaced).contents()).keys).toMatchObject([{ value: "operator" }]);
});

test("the file leaves as much room as it takes, beside min-free-disk", async () => {
  const node = new StartingNode(imageOf({}));
  const step = Buffer.alloc(4 << 20);
  node.fileSystem.freeBytes = () => node.parts.config.get("min-free-disk") + 17 * step.length;
  expect(await writeDump(node, [step, step, step])).toContain("the disk has no room");
  expect([...node.fileSystem.image().keys()]).toEqual([]);
  expect(await writeDump(node, [step, step])).toBeUndefined();
  // It replaces a file, so the disk loses less.
  expect(await writeDump(node, [step, step, step])).toBeUndefined();
});

test("a save does not replace a file that Redis has written meanwhile", async () => {
  const image = await imageAfterStart({ "dump.rdb": rdbWith("redis") });
  const node = new StartingNode(new Map([...image, [DUMP, rdbWith("later")]]));
  expect(await writeDump(node, rdbWith("dkv"))).toContain("dkv has not read");
  expect(readSmallFile(node.fileSystem, DUMP)).toEqual(rdbWith("later"));
});

test.each(["IDENTITY", "wal/000001.log"])("dbfilename %s displaces no file", async (name) => {
  const node = new StartingNode(imageOf({ "dump.rdb": rdbWith("redis") }));
  node.parts.config.getString = () => name;
  expect(await writeDump(node, rdbWith("dkv"))).toContain("could name a file of the store");
  expect([...node.fileSystem.image().keys()]).toEqual([DUMP]);
});

test("without dir, the file goes to the working directory if the import came from there", async () => {
  const config = Config.load({ argv: [], environment: {} });
  config.adopt("dir", DIRECTORY);
  for (const source of ["/dump.rdb", DUMP]) {
    const node = new StartingNode(imageOf({ IMPORTED: JSON.stringify({ source }) }));
    expect(await writeDump(node, rdbWith("dkv"), config)).toBeUndefined();
    expect([...node.fileSystem.image().keys()]).toContain(source);
  }
});

test.skipIf(process.platform !== "linux")(
  "a server lends the child of an export all that it has allocated",
  async () => {
    const node = await new StartingNode(imageOf({})).start();
    // This process stands for the child.
    using _child = spyOn(programs, "startChild").mockReturnValue({
      pid: process.pid,
      output: Readable.from([]),
      ended: Promise.resolve({ isSuccess: true, errors: "" }),
      kill: () => undefined,
    });
    using _snapshot = spyOn(snapshots, "writeSnapshot").mockResolvedValue(undefined);
    const processMemory: ProcessMemory = new SystemProcessMemory();
    const exports = new SnapshotExports({
      ...node.parts,
      directory: scene.path("lending"),
      processMemory,
      childBytes: 1,
    });
    const receiver = {
      isWanted: true,
      take: () => Promise.resolve(),
      finish: () => until("more is lent", async () => processMemory.lentBytes! > 1 << 20),
    };
    const problem = await exports.run(node.server.context, receiver, false);
    await node.stop();
    expect([problem, processMemory.lentBytes]).toEqual([undefined, 0]);
  },
  120_000,
);
