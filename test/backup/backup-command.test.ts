import { afterAll, expect, test } from "bun:test";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { runBackup } from "../../src/app/backup/backup-command.ts";
import { BaseUpload } from "../../src/backup/repository/base-upload.ts";
import { piecesOf } from "../../src/backup/repository/documents.ts";
import { holdHistory } from "../../src/backup/repository/hold.ts";
import { logName, pieceName } from "../../src/backup/repository/names.ts";
import { SystemClock } from "../../src/base/clock.ts";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { SystemProcessMemory } from "../../src/base/memory/process-memory.ts";
import type { MemoryObjects } from "../support/memory-objects.ts";
import { MadeUpLine, newRepository, SECRET, START_MS, seededBytes } from "./archive-fixture.ts";

const HOUR_MS = 3_600_000;
const root = mkdtempSync(join(tmpdir(), "dkv-backup-command-"));
afterAll(() => rmSync(root, { recursive: true, force: true }));

class StoppedClock extends SystemClock {
  override wallMs(): number {
    return START_MS + 12 * HOUR_MS;
  }
}

async function backup(
  argv: string[],
  { variables = {}, signal = new AbortController().signal } = {},
) {
  const result = { status: -1, stdout: "", stderr: "" };
  const output = (name: "stdout" | "stderr") => ({
    write: (text: string | Uint8Array) => {
      result[name] += text;
    },
  });
  result.status = await runBackup(argv, {
    variables,
    signal,
    command: "dkv",
    clock: new StoppedClock(),
    fileSystem: new DiskFileSystem(),
    processMemory: new SystemProcessMemory(),
    randomBytes: seededBytes(9),
    stdout: output("stdout"),
    stderr: output("stderr"),
  });
  return result;
}

function file(path: string, content: string | Uint8Array): string {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
  return path;
}

function onDisk(entries: Iterable<readonly [string, Uint8Array]>): string {
  const directory = mkdtempSync(join(root, "repository-"));
  for (const [name, bytes] of entries) file(join(directory, name), bytes);
  return directory;
}

function copyOf({ objects }: MemoryObjects): string {
  const directory = onDisk([...objects].map(([name, { bytes }]) => [name, bytes] as const));
  for (const [name, { modifiedMs }] of objects)
    utimesSync(join(directory, name), modifiedMs / 1000, modifiedMs / 1000);
  return directory;
}

/** Hours 1 to 4 with a flush, a gap, then hours 9 to 11; and a drill that was restored from it. */
async function twoHistories(secret?: string) {
  const { objects, repository } = await newRepository(secret);
  const first = await MadeUpLine.begin(repository);
  await first.advance(1, HOUR_MS);
  await first.base(["one"]);
  first.write(HOUR_MS, [0, 1024]);
  const entry = await first.advance(1, HOUR_MS);
  await first.advance(1, HOUR_MS);
  const second = await MadeUpLine.begin(repository, { nowMs: START_MS + 8 * HOUR_MS });
  for (const text of ["two", "three", "four"]) {
    await second.advance(1, HOUR_MS);
    await second.base([text]);
  }
  const nowMs = START_MS + 10 * HOUR_MS;
  await (await MadeUpLine.begin(repository, { history: "d2", origin: "h1", nowMs })).base([]);
  return { objects, repository, entry, directory: copyOf(objects) };
}

test("list shows spans, gaps and flushes in the order of time", async () => {
  const { directory } = await twoHistories();
  const { status, stdout } = await backup(["list", directory]);
  expect(status).toBe(0);
  expect(stdout.replace(/[\d.]+ (Ki)?B/g, "… B")).toBe(`repository ${directory}, not encrypted

history h1, a server
  restorable  2026-01-01T01:00:00.000Z to 2026-01-01T04:00:00.000Z  3h 0m, 1 base
  flush       2026-01-01T02:00:00.000Z  database 0
  gap         2026-01-01T04:00:00.001Z to 2026-01-01T08:59:59.999Z  5h 0m
  restorable  2026-01-01T09:00:00.000Z to 2026-01-01T11:00:00.000Z  2h 0m, 3 bases
  newest      1h 0m ago
  stored      … B of tables, … B of log

history d2, a server, restored from h1 at 2026-01-01T10:00:00.000Z
  restorable  2026-01-01T10:00:00.000Z to 2026-01-01T10:00:00.000Z  0s, 1 base
  newest      2h 0m ago
  stored      … B of tables, … B of log
`);
  const json = await backup(["list", directory, "--json", "--history", "h", "--flushes", "0"]);
  expect(JSON.parse(json.stdout).histories).toMatchObject([
    {
      id: "h1",
      sets: [
        {
          gaps: [{ after: "2026-01-01T04:00:00.000Z", before: "2026-01-01T09:00:00.000Z" }],
          flushes: [],
          hasEarlierFlushes: true,
        },
      ],
    },
  ]);
});

test("list gives a sharded cluster the moments that all its sets have", async () => {
  const { objects, repository } = await newRepository();
  const listed = async () => (await backup(["list", copyOf(objects)])).stdout;
  const addSet = async (set: string, nowMs: number, start: number) => {
    const line = await MadeUpLine.begin(repository, { set, nowMs });
    const upload = await BaseUpload.begin(repository, line.ref);
    const slots = { index: 0, owned: [{ start, end: start + 511 }], moves: [] };
    await upload.commit({ ...(await line.send(upload, [])), slots });
    await line.advance(3, HOUR_MS);
  };
  await addSet("a", START_MS, 0);
  expect(await listed()).toContain("all slots   at no moment");
  await addSet("b", START_MS + HOUR_MS, 512);
  expect(await listed()).toContain(
    "all slots   2026-01-01T01:00:00.000Z to 2026-01-01T03:00:00.000Z",
  );
});

test("verify ends with 0 for a whole backup, and with 1 for a damaged or incomplete one", async () => {
  const { directory, entry } = await twoHistories();
  const verify = async (...argv: string[]) => {
    const { status, stdout } = await backup(["verify", ...argv, "--json"]);
    const { outcome, problems } = JSON.parse(stdout);
    return [status, outcome, ...problems.map(({ object }: { object: string }) => object)];
  };
  expect(await verify(directory)).toEqual([0, "whole"]);
  file(join(directory, logName(entry)), "rot");
  expect(await verify(directory, "--quick")).toEqual([0, "whole"]);
  expect(await verify(directory)).toEqual([1, "damaged", logName(entry)]);
  expect(await verify(directory, "--without-key")).toEqual([1, "damaged", logName(entry)]);
  expect((await backup(["verify", directory])).stdout).toContain(`${logName(entry)} is changed`);
  expect(await verify(copyOf((await newRepository()).objects))).toEqual([1, "incomplete"]);
  const { objects, repository } = await newRepository();
  await (await MadeUpLine.begin(repository, { set: "a" })).base([]);
  expect(await verify(copyOf(objects))).toEqual([0, "whole"]);
  const sets = ["a", "b"].map((id, slot) => ({ id, slots: [{ start: slot, end: slot }] }));
  await repository.putLayout("h1", START_MS, { mode: "sharded", sets });
  expect(await verify(copyOf(objects))).toEqual([1, "incomplete"]);
});

test("verify fails where a restore would, and if the sets have no moment in common", async () => {
  const { objects, repository } = await newRepository();
  const verify = async () => {
    const { status, stdout } = await backup(["verify", copyOf(objects), "--quick"]);
    return `${status} ${stdout}`;
  };
  const addLine = async (set: string, hours: number, start: number, end: number, format = 1) => {
    const line = await MadeUpLine.begin(repository, { set, nowMs: START_MS + hours * HOUR_MS });
    const upload = await BaseUpload.begin(repository, line.ref);
    const slots = { index: 0, owned: [{ start, end }], moves: [] };
    await upload.commit({ ...(await line.send(upload, [])), slots, format });
    await line.advance(1, HOUR_MS);
  };
  await addLine("a", 0, 0, 511);
  await addLine("b", 2, 513, 1023);
  expect(await verify()).toMatch(/^1 .*a restore would fail: .*no moment at which all slots/);
  await addLine("b", 4, 512, 1023);
  expect(await verify()).toMatch(/^1 .*no moment in common/);
  await addLine("a", 4, 0, 511);
  expect(await verify()).toBe("0 no object is missing\n");
  await addLine("a", 6, 0, 511, 99);
  expect(await verify()).toMatch(/^1 .*data of format 99/s);
});

test("after verify --remove-damaged, the next base mends a piece for all bases that share it", async () => {
  const { objects, repository } = await newRepository();
  const line = await MadeUpLine.begin(repository);
  const first = await line.base(["shared", "good"]);
  const name = pieceName(line.ref, piecesOf(await repository.readBase(first))[0]!.id);
  await objects.put(name, Buffer.from("rot"));
  const directory = copyOf(objects);
  const files = () => readdirSync(dirname(join(directory, name)));
  expect((await backup(["verify", directory])).stdout).toContain("--remove-damaged");
  expect(files()).toHaveLength(2);
  const { status, stdout } = await backup(["verify", directory, "--remove-damaged"]);
  expect([status, stdout]).toEqual([1, expect.stringContaining("removed 1 damaged piece")]);
  expect([files().length, existsSync(join(directory, name))]).toEqual([1, false]);
  await objects.delete(name);
  await line.advance(1);
  await line.base(["shared", "other"]);
  expect((await backup(["verify", copyOf(objects)])).status).toBe(0);
});

test("verify --quick --restore reports a damaged base, though an older one stands in", async () => {
  const { objects, repository } = await newRepository();
  const line = await MadeUpLine.begin(repository);
  await line.base([]);
  line.nowMs++;
  const name = pieceName(
    line.ref,
    piecesOf(await repository.readBase(await line.base(["x"])))[0]!.id,
  );
  await objects.put(name, Buffer.from("rot"));
  const flags = ["--quick", "--restore", "--scratch", root];
  const { status, stdout } = await backup(["verify", copyOf(objects), ...flags]);
  expect([status, stdout]).toEqual([1, expect.stringContaining(name)]);
});

test("prune needs to be told what to keep, and --forget a whole id", async () => {
  const { objects, repository, directory } = await twoHistories();
  const count = () => readdirSync(directory, { recursive: true }).length;
  const before = count();
  for (const flags of [[], ["--keep", "7"], ["--keep", "6m"], ["--forget", "h"], ["--forget", ""]])
    expect((await backup(["prune", directory, ...flags])).status).toBe(2);
  const dry = await backup(["prune", directory, "--keep", "1h", "--dry-run"]);
  expect(dry.stdout).toContain("history h1: would delete 9 objects with 2 bases");
  expect(count()).toBe(before);
  const done = await backup(["prune", directory], { variables: { DKV_BACKUP_KEEP: "1h" } });
  expect(done.stdout).toBe(dry.stdout.replaceAll("would delete", "deleted"));
  expect((await backup(["prune", directory, "--forget", "d2"])).status).toBe(0);
  expect((await backup(["list", directory])).stdout).not.toMatch(/d2|gap/);
  await holdHistory(repository, "d2", {
    wallMs: () => 2 * START_MS,
    every: () => ({ cancel() {} }),
  });
  const held = await backup(["prune", copyOf(objects), "--forget", "d2"]);
  expect([held.status, held.stderr]).toEqual([2, expect.stringContaining("a restore is reading")]);
});

test("rekey changes the key file, and may be repeated", async () => {
  const { directory } = await twoHistories(SECRET);
  const old = file(join(root, "old.key"), `${SECRET}\n`);
  const next = file(join(root, "new.key"), SECRET.toUpperCase());
  const rekey = (to: string) =>
    backup(["rekey", directory, "--key-file", old, "--new-key-file", to]);
  expect((await rekey(file(join(root, "short.key"), "hunter2"))).stderr).toContain("at least 32");
  expect([(await rekey(next)).status, (await rekey(next)).status]).toEqual([0, 0]);
  const refused = await backup(["list", directory, "--key-file", old]);
  expect([refused.status, refused.stderr]).toEqual([2, expect.stringContaining("does not fit")]);
  expect((await backup(["verify", directory, "--key-file", next])).status).toBe(0);
});

test("a key in <file>.also is tried too, so one key file works before and after a rekey", async () => {
  const { directory } = await twoHistories(SECRET);
  const key = file(join(root, "both.key"), SECRET);
  const next = file(`${key}.also`, SECRET.toUpperCase());
  const statusOf = async (...argv: string[]) =>
    (await backup([...argv, directory, "--key-file", key])).status;
  expect(await statusOf("verify")).toBe(0);
  expect(await statusOf("rekey", "--new-key-file", next)).toBe(0);
  expect(await statusOf("verify")).toBe(0);
  file(next, "x".repeat(32));
  expect(await statusOf("verify")).toBe(2);
});

test("wrong arguments, a place without a backup and a signal end with 2; help with 0", async () => {
  const { directory } = await twoHistories();
  const wrong = [[], ["lst"], ["list"], ["list", directory, "--flushes", "x"], ["list", root]];
  for (const argv of [...wrong, ["verify", directory, "--history", "zz"]]) {
    const { status, stdout, stderr } = await backup(argv);
    expect([argv, status, stdout, stderr === ""]).toEqual([argv, 2, "", false]);
  }
  const stopped = await backup(["verify", directory, "--json"], { signal: AbortSignal.abort() });
  expect([stopped.status, JSON.parse(stopped.stdout).outcome]).toEqual([2, "not done"]);
  for (const name of ["list", "verify", "prune", "rekey"]) {
    const { status, stdout } = await backup([name, "--help"]);
    expect([status, stdout]).toEqual([0, expect.stringMatching(/--s3-endpoint[\s\S]*Exit status/)]);
  }
});

/**
 * The files in version-1/ were written by dkv 0.4.0, and are never made again. One history is a real server's. The other, h1,
 * is made up, and has the objects of a cluster and of a wide frame.
 */
test.each(["plain", "encrypted"])(
  "a %s repository of version 1 is read and restored",
  async (form) => {
    const stored: Record<string, string> = await Bun.file(
      join(import.meta.dir, "version-1", `${form}.json`),
    ).json();
    const directory = onDisk(
      Object.entries(stored).map(([name, text]) => [name, Buffer.from(text, "base64")] as const),
    );
    const key = form === "plain" ? [] : ["--key-file", file(join(root, "version-1.key"), SECRET)];
    const json = async (...argv: string[]) =>
      JSON.parse((await backup([...argv, directory, "--json", ...key])).stdout);
    const [madeUp, real] = (await json("list")).histories;
    expect(madeUp).toMatchObject({ mode: "sharded", sets: [{ spans: [{ lastFrame: 3 }] }] });
    expect(real).toMatchObject({ sets: [{ flushes: [{ databases: [3], canUndo: true }] }] });
    expect(await json("verify")).toMatchObject({
      outcome: "whole",
      readObjects: Object.keys(stored).length - ["REPOSITORY", madeUp, real].length,
    });
    expect(
      await json("verify", "--restore", "--history", real.id, "--scratch", root),
    ).toMatchObject({
      outcome: "whole",
      restores: [{ keys: 4, failure: null }],
    });
    // The made-up manifest is none, which only a restore shows.
    expect(await json("verify", "--restore", "--history", "h1", "--scratch", root)).toMatchObject({
      outcome: "damaged",
      problems: [],
    });
    expect(readdirSync(root).filter((name) => name.startsWith("dkv-scratch"))).toEqual([]);
  },
);
