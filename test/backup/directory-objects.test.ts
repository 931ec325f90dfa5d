import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import {
  DirectoryObjects,
  type DirectoryObjectsOptions,
} from "../../src/backup/objects/directory-objects.ts";
import { type AsyncDisk, SYSTEM_DISK } from "../../src/base/disk/async-disk.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";
import { failureOf, testObjectContract } from "./object-contract.ts";

const top = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "dkv-objects-")));
afterAll(() => fs.rmSync(top, { recursive: true }));

const DATA = Buffer.from("data");
const newPath = () => path.join(fs.mkdtempSync(path.join(top, "case-")), "repository");
const systemError = (code: string) => Object.assign(new Error(`${code}: as a test says`), { code });
const failWith = (code: string) => () => Promise.reject(systemError(code));

function open(changes: Partial<AsyncDisk> = {}, options: Partial<DirectoryObjectsOptions> = {}) {
  const clock = new SimulatedClock(Date.now());
  const disk = { ...SYSTEM_DISK, ...changes };
  const warnings: string[] = [];
  const store = new DirectoryObjects(
    { kind: "directory", path: options.path ?? newPath(), ...options },
    { disk, clock, random: Math.random, warn: (text) => warnings.push(text) },
  );
  return { store, clock, disk, warnings, incoming: path.join(store.address, ".incoming") };
}

describe("DirectoryObjects", () => testObjectContract(() => open().store));

test.skipIf(process.geteuid?.() !== 0)(
  "root gives what it writes to the user of the server",
  async () => {
    const { store, incoming } = open();
    await store.put("first", DATA);
    fs.chownSync(incoming, 1234, 1234);
    await store.put("holds/one", DATA);
    const owners = ["first", "holds", "holds/one"].map(
      (name) => fs.statSync(path.join(store.address, name)).uid,
    );
    expect(owners).toEqual([0, 1234, 1234]);
  },
);

/** Follows the calls to a real disk, and knows which of its names a loss of power could still undo. */
class PowerWatch {
  /** Names that were made or removed since the last sync of their directory. */
  readonly unsynced = new Set<string>();
  /** The process dies at this change: it and all later ones fail, and a file gets half of its bytes. */
  changesLeft = Number.POSITIVE_INFINITY;

  readonly disk: Partial<AsyncDisk> = {
    create: (file, bytes) => {
      if (this.changesLeft === 1) fs.writeFileSync(file, bytes.subarray(0, bytes.length / 2));
      return this.#change(file, () => fs.writeFileSync(file, bytes));
    },
    makeDirectory: (folder) => this.#change(folder, () => fs.mkdirSync(folder)),
    rename: (from, to) => this.#change(to, () => fs.renameSync(from, to)),
    link: (from, to) => this.#change(to, () => fs.linkSync(from, to)),
    remove: (file) => this.#change(file, () => fs.unlinkSync(file)),
    syncDirectory: (folder) =>
      this.#change("", () => {
        for (const name of this.unsynced)
          if (path.dirname(name) === folder) this.unsynced.delete(name);
      }),
  };

  /** Returns the names on the way to a file that a loss of power could undo. */
  unsyncedAbove(file: string): string[] {
    return [...this.unsynced].filter((name) => name !== "" && `${file}/`.startsWith(`${name}/`));
  }

  #change(name: string, action: () => void): Promise<void> {
    return Promise.try(() => {
      if (--this.changesLeft <= 0) throw systemError("EIO");
      action();
      this.unsynced.add(name);
    });
  }
}

test.each(["put", "putIfAbsent"] as const)(
  "%s that dies at any step leaves all or nothing, and the next one is durable",
  async (call) => {
    for (let step = 1; ; step++) {
      const watch = new PowerWatch();
      watch.changesLeft = step;
      const dying = open(watch.disk).store;
      const file = path.join(dying.address, "a/b/c");
      const hasEnded = await dying[call]("a/b/c", DATA).then(
        () => true,
        () => false,
      );
      if (hasEnded) expect(watch.unsyncedAbove(file)).toEqual([]);
      watch.changesLeft = Number.POSITIVE_INFINITY;
      const { store } = open(watch.disk, { path: dying.address });
      const found = await store.list("");
      expect(found.filter(({ name, bytes }) => name !== "a/b/c" || bytes !== 4)).toEqual([]);
      expect(await store.listFolders("")).toEqual(found.map(() => "a"));
      await store[call]("a/b/c", DATA);
      expect(watch.unsyncedAbove(file)).toEqual([]);
      expect(await store.get("a/b/c")).toEqual(DATA);
      await store.delete("a/b/c");
      expect(watch.unsyncedAbove(file)).toEqual([]);
      if (hasEnded) return expect(step).toBeGreaterThan(8);
    }
  },
);

test("a put removes the leftovers of crashes once they are an hour old", async () => {
  const { store, clock, incoming } = open();
  await store.put("a", DATA);
  for (const name of ["crashed", "in-use"]) fs.writeFileSync(path.join(incoming, name), "");
  clock.advance(2 * 3_600_000);
  fs.utimesSync(path.join(incoming, "in-use"), new Date(), new Date(clock.wallMs()));
  await store.putIfAbsent("b", DATA);
  expect(fs.readdirSync(incoming)).toEqual(["in-use"]);
});

test("delete removes empty folders, and another store's put makes them again", async () => {
  const { store } = open();
  const other = open({}, { path: store.address }).store;
  await other.put("a/b/1", DATA);
  await store.delete("a/b/1");
  expect(fs.readdirSync(store.address)).toEqual([".incoming"]);
  await other.put("a/b/2", DATA);
  expect(await store.get("a/b/2")).toEqual(DATA);
});

test("reading creates nothing, and leaves out the files of other programs", async () => {
  const { store } = open();
  expect(await store.list("")).toEqual([]);
  expect(fs.existsSync(store.address)).toBe(false);
  fs.mkdirSync(path.join(store.address, "lost+found"), { recursive: true });
  for (const name of [".DS_Store", "lost+found/1", "a"])
    fs.writeFileSync(path.join(store.address, name), "");
  expect((await store.list("")).map(({ name }) => name)).toEqual(["a"]);
});

test("a listing follows a folder that is a link", async () => {
  const [here, there] = [open().store, open().store];
  await here.put("a", DATA);
  await there.put("b/1", DATA);
  fs.symlinkSync(path.join(there.address, "b"), path.join(here.address, "b"));
  expect((await here.list("")).map(({ name }) => name)).toEqual(["a", "b/1"]);
});

test("a mount that hangs keeps one call, fails all others, and is used when it is back", async () => {
  const hang = Promise.withResolvers<Buffer>();
  const started = Promise.withResolvers<void>();
  let reads = 0;
  const { store, clock, disk } = open({
    read() {
      reads++;
      started.resolve();
      return hang.promise;
    },
  });
  const failures = Promise.all([store.get("a"), store.get("b"), store.list("")].map(failureOf));
  await started.promise;
  clock.advance(60_000);
  for (const { kind, message } of [...(await failures), await failureOf(store.get("c"))])
    expect([kind, message]).toEqual(["away", expect.stringContaining("Check the mount")]);
  expect(reads).toBe(1);
  hang.resolve(DATA);
  await Bun.sleep(0);
  disk.read = SYSTEM_DISK.read;
  await store.put("a", DATA);
  expect(await store.get("a")).toEqual(DATA);
});

test("a mount that has gone is away: not empty, and not written to", async () => {
  const { store } = open();
  await store.put("a/1", DATA);
  fs.renameSync(store.address, `${store.address}-mount`);
  fs.mkdirSync(store.address);
  const calls = [store.put("a/2", DATA), store.get("a/1"), store.list(""), store.delete("a/1")];
  for (const { kind, message } of await Promise.all(calls.map(failureOf)))
    expect([kind, message]).toEqual(["away", expect.stringContaining("Mount it again")]);
  expect(fs.readdirSync(store.address)).toEqual([]);
  fs.renameSync(`${store.address}-mount`, store.address);
  await store.put("a/2", DATA);
  expect((await store.list("")).length).toBe(2);
});

test("a directory whose parent is absent is not created", async () => {
  const parent = newPath();
  const { store } = open({}, { path: path.join(parent, "dkv") });
  expect((await failureOf(store.put("a", DATA))).message).toContain("Mount it, or create it");
  fs.mkdirSync(parent);
  await store.put("a", DATA);
});

test("on the file system of the data, a store warns and leaves room", async () => {
  const data = { path: path.dirname(newPath()), freeBytesMin: 1000 };
  const { store, warnings } = open({ freeBytes: () => Promise.resolve(1004) }, { data });
  await store.put("a", DATA);
  const { kind, message } = await failureOf(store.put("b", Buffer.alloc(5)));
  expect([kind, message]).toEqual(["refused", expect.stringContaining("shares its file system")]);
  expect(warnings).toEqual([expect.stringContaining("on the file system of the data")]);
});

test("a link into the data directory is refused", async () => {
  const data = { path: path.dirname(newPath()), freeBytesMin: 0 };
  const link = newPath();
  fs.symlinkSync(data.path, link);
  const { store } = open({}, { path: path.join(link, "backup"), data });
  expect((await failureOf(store.put("a", DATA))).message).toContain("inside the data directory");
  expect(fs.readdirSync(data.path)).toEqual([]);
});

test.each([
  ["ENOSPC", "refused", "Make room"],
  ["EACCES", "refused", "Let the user"],
  ["ESTALE", "away", "Check the disk or the mount"],
])("%s makes a put %s, and leaves no file", async (code, kind, advice) => {
  const { store, incoming } = open({ rename: failWith(code) });
  const error = await failureOf(store.put("a", DATA));
  expect([error.kind, error.message]).toEqual([kind, expect.stringContaining(advice)]);
  expect(fs.readdirSync(incoming)).toEqual([]);
});

test("putIfAbsent works without hard links and without a sync of directories", async () => {
  const { store } = open({ link: failWith("ENOTSUP"), syncDirectory: failWith("EINVAL") });
  expect(await store.putIfAbsent("a", DATA)).toBe(true);
  expect(await store.putIfAbsent("a", Buffer.from("other"))).toBe(false);
  expect(await store.get("a")).toEqual(DATA);
});
