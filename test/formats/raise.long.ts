/** The raise of old data to the written format loses nothing in a crash, and needs no room on the disk. */

import {
  afterAll,
  afterEach,
  beforeEach,
  describe,
  expect,
  setDefaultTimeout,
  test,
} from "bun:test";
import {
  closeSync,
  globSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  statfsSync,
  statSync,
  writeSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { DiskFullError } from "../../src/base/errors.ts";
import { WRITTEN_FORMAT } from "../../src/base/record/formats.ts";
import { DIRECTORY, imageOf, StartingNode } from "../migration/load/starting-node.ts";
import { CrashStates, seededRandom } from "../support/crash-states.ts";
import { until } from "../support/dkv-cluster.ts";
import { ManagedDkv, runDkv } from "../support/managed-dkv.ts";
import type { DiskImage } from "../support/traced-file-system.ts";
import { formatIn, OLD_DATA, type OldData } from "./old-data.ts";

const MIB = 1024 * 1024;

setDefaultTimeout(300_000);

const parent = mkdtempSync(join(tmpdir(), "dkv-raise-"));
afterAll(() => rmSync(parent, { recursive: true }));

async function withClient<T>(port: number, action: (client: Redis) => Promise<T>): Promise<T> {
  const client = new Redis(port, { protocol: 2 });
  return await action(client).finally(() => client.disconnect());
}

async function imageOfData(data: OldData): Promise<DiskImage> {
  const cwd = mkdtempSync(join(parent, "data-"));
  await data.unpack(cwd);
  const names = globSync("**", { cwd }).filter((name) => statSync(join(cwd, name)).isFile());
  return imageOf(Object.fromEntries(names.map((name) => [name, readFileSync(join(cwd, name))])));
}

async function startOn(image: DiskImage): Promise<StartingNode> {
  const node = new StartingNode(image);
  Object.assign(node.parts.plan, { segmentBytes: 4 * MIB, segmentPoolBytes: 16 * MIB });
  return await node.start();
}

const formatOfImage = (image: DiskImage): number =>
  JSON.parse(`${Buffer.from(image.get(`${DIRECTORY}/IDENTITY`)!)}`).format;

/** Returns the states of the disk after a kill or a loss of power at each step of the first write, and after its reply. */
async function crashesOf(data: OldData) {
  const node = await startOn(await imageOfData(data));
  const { trace } = node.fileSystem;
  const [first, end] = await withClient(node.port, async (client) => {
    await client.ping();
    const before = trace.length;
    // The database is one that no old data uses.
    await client.select(9);
    await client.hset("new", "field", "value");
    return [before, trace.length];
  });
  await node.stop();
  const disk = new CrashStates(node.fileSystem);
  const crashes = new Map<string, { name: string; image: DiskImage; isAnswered: boolean }>();
  for (const [at, { change }] of trace.slice(0, end).entries()) {
    disk.add(change);
    if (at < first) continue;
    for (const { name, image } of disk.states(seededRandom(at))) {
      const sums = [...image].map(([path, bytes]) => `${path} ${Bun.hash(bytes)}`);
      crashes.set(`${sums.sort()}`, {
        name: `${name} after ${at - first}`,
        image,
        isAnswered: at === end - 1,
      });
    }
  }
  return [...crashes.values()];
}

test.each([...OLD_DATA])(
  "$name opens whole after a crash at each step of the raise",
  async (data) => {
    const outcomes = new Set<string>();
    for (const { name, image, isAnswered } of await crashesOf(data)) {
      const node = await startOn(image);
      await withClient(node.port, async (client) => {
        await data.expectWhole(client);
        await client.select(9);
        const value = await client.hget("new", "field");
        if (isAnswered) expect(value, name).toBe("value");
        outcomes.add(`${formatOfImage(image)} ${value}`);
        await client.set("later", "1");
      }).finally(() => node.stop());
      expect(formatOfImage(node.fileSystem.image()), name).toBe(WRITTEN_FORMAT);
      if (!name.startsWith("tear")) expect(node.warnings, name).toBe("");
    }
    // An older version would misread the write, so no directory has that without its format.
    expect(outcomes).toEqual(
      new Set([`${data.format} null`, `${WRITTEN_FORMAT} null`, `${WRITTEN_FORMAT} value`]),
    );
  },
);

test("a disk that cannot overwrite IDENTITY either serves reads, and takes writes once it has room", async () => {
  const data = OLD_DATA[2]!;
  const node = await startOn(await imageOfData(data));
  let isFull = true;
  node.fileSystem.beforeWrite = (path) => {
    if (isFull && path.includes("IDENTITY"))
      throw new DiskFullError("cannot write: no space left", { path });
  };
  await withClient(node.port, async (client) => {
    expect(await client.set("new", "1").catch(String)).toContain("MISCONF");
    expect(await client.del(data.key).catch(String)).toContain("MISCONF");
    await data.expectWhole(client);
    expect(formatOfImage(node.fileSystem.image())).toBe(data.format);
    isFull = false;
    await until(
      "it takes writes",
      async () => (await client.set("new", "1").catch(String)) === "OK",
    );
    expect(formatOfImage(node.fileSystem.image())).toBe(WRITTEN_FORMAT);
  }).finally(() => node.stop());
});

const mount = (at: string) =>
  Bun.spawnSync(["mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", at]).success;
const unmount = (at: string) => Bun.spawnSync(["umount", "-l", at]).success;
const whyNoMount =
  mount(parent) && unmount(parent) ? "" : " (skipped: only root may mount a small disk)";

/** Takes every free block. */
function fillDisk(ballast: string): void {
  const file = openSync(ballast, "a");
  expect(() => {
    for (;;) writeSync(file, Buffer.alloc(MIB));
  }).toThrow("ENOSPC");
  closeSync(file);
  expect(statfsSync(ballast).bavail).toBe(0);
}

describe.skipIf(whyNoMount !== "")(`on a disk without a free block${whyNoMount}`, () => {
  let dkv: ManagedDkv;
  beforeEach(() => {
    dkv = ManagedDkv.prepare(["--maxmemory", "256mb", "--min-free-disk", "1mb"]);
    expect(mount(dkv.directory)).toBe(true);
  });
  afterEach(async () => {
    unmount(dkv.directory);
    await dkv.dispose();
  });

  test.each([...OLD_DATA])("$name serves reads and deletions", async (data) => {
    const { directory, port } = dkv;
    const ballast = join(directory, "ballast");
    await data.unpack(directory);
    fillDisk(ballast);
    await dkv.restart();
    const count = await withClient(port, async (client) => {
      await data.expectWhole(client);
      expect(await client.set("new", "1").catch(String)).toContain("MISCONF");
      fillDisk(ballast);
      expect(formatIn(directory)).toBe(data.format);
      const before = await client.dbsize();
      expect(await client.del(data.key)).toBe(1);
      expect(formatIn(directory)).toBe(WRITTEN_FORMAT);
      return before - 1;
    });
    await dkv.kill();
    await dkv.restart();
    await withClient(port, async (client) => {
      expect([await client.exists(data.key), await client.dbsize()]).toEqual([0, count]);
      rmSync(ballast);
      await until(
        "it takes writes",
        async () => (await client.set("new", "1").catch(String)) === "OK",
      );
    });
    expect(await dkv.terminate()).toBe(0);
    expect(await runDkv(["check", directory])).toMatchObject({ exitCode: 0 });
  });
});
