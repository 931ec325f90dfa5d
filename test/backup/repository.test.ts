import { describe, expect, test } from "bun:test";
import { BaseUpload } from "../../src/backup/repository/base-upload.ts";
import { flushesOf, readCatalog } from "../../src/backup/repository/catalog.ts";
import {
  DamagedObjectError,
  RepositoryError,
  sealObject,
} from "../../src/backup/repository/format.ts";
import { partBounds, summarizeLog } from "../../src/backup/repository/frames.ts";
import { baseName, logName, parseLogName } from "../../src/backup/repository/names.ts";
import { Repository } from "../../src/backup/repository/repository.ts";
import { verifyEnvelopes, verifyHistory, verifyLine } from "../../src/backup/repository/verify.ts";
import { pruneHistory } from "../../src/backup/retention/prune.ts";
import { writeChecksum } from "../../src/base/bytes/checksum.ts";
import { MemoryObjects } from "../support/memory-objects.ts";
import { MadeUpLine, newRepository, SECRET, START_MS, seededBytes } from "./archive-fixture.ts";

const OTHER_SECRET = SECRET.toUpperCase();
const TABLE = "a table that compresses well, ".repeat(100);

/** A repository with an object of each kind. Its last log object and its last base are in parts. */
async function filled(secret?: string) {
  const { objects, repository } = await newRepository(secret);
  const line = await MadeUpLine.begin(repository, { set: "a" });
  await line.advance(2);
  await line.base([TABLE, "short"]);
  line.freeze("move");
  await line.advance(1);
  line.write(1000, [0, 1024]);
  await line.archive();
  line.write();
  const wide = line.frames[6]!;
  const summary = summarizeLog(wide);
  for (const number of [0, 1, 2]) {
    const part = wide.subarray(...partBounds(wide.length, 3, number));
    await repository.putLogPart(line.ref, summary, 3, number, part);
  }
  await repository.finishLog(line.ref, summary, 3);
  const upload = await BaseUpload.begin(repository, line.ref);
  const base = await line.send(upload, [TABLE]);
  const segmentRest = [await upload.addPiece(base.segment.subarray(120))];
  const newest = await upload.commit({
    ...base,
    segment: base.segment.subarray(0, 120),
    segmentRest,
  });
  line.write();
  await line.archive(7, 7);
  await repository.putSeen(line.ref, { index: 7, timeMs: line.nowMs, baseIndex: 6 });
  const names = [...objects.objects.keys()].filter((name) => name !== "REPOSITORY");
  const open = (other?: string) =>
    Repository.open({ objects, secret: other, random: seededBytes(2) });
  /** Runs `action` while an object has other bytes, or none. */
  const replaced = async <T>(name: string, bytes: Buffer | undefined, action: () => Promise<T>) => {
    const held = objects.objects.get(name)!;
    if (bytes === undefined) objects.objects.delete(name);
    else objects.objects.set(name, { ...held, bytes });
    return await action().finally(() => objects.objects.set(name, held));
  };
  const verify = async (isQuick = false) =>
    (await verifyHistory(repository, "h1", { isQuick })).map(({ object }) => object);
  return { objects, repository, line, newest, names, open, replaced, verify };
}

function withChecksum(object: Buffer): Buffer {
  writeChecksum(object.subarray(0, -8), object, object.length - 8);
  return object;
}

describe.each([
  ["a plain", undefined],
  ["an encrypted", SECRET],
])("in %s repository", (_, secret) => {
  test("frames in parts and a base with a segment in pieces read back whole", async () => {
    const { repository, line, newest, verify } = await filled(secret);
    await line.restore({ ...line.ref, index: 6, timeMs: newest.takenMs - 1 });
    const { segment } = await repository.readBase(newest);
    expect(segment.subarray(40)).toEqual(line.frames[6]!);
    expect(await verify()).toEqual([]);
    expect(await verifyLine(repository, line.ref)).toEqual([]);
  });

  test("verify names each object that is changed, cut short or swapped, also without the key", async () => {
    const { objects, names, replaced, verify } = await filled(secret);
    for (const [number, name] of names.entries()) {
      const bytes = await objects.get(name);
      const changed = Buffer.from(bytes);
      changed[(number * 37) % bytes.length]! ^= 1;
      const swapped = await objects.get(names.at(number - 1)!);
      for (const other of [changed, bytes.subarray(0, -1), swapped]) {
        expect(await replaced(name, other, verify)).toEqual([name]);
        const found = await replaced(name, other, () => verifyEnvelopes(objects, {}));
        expect(found.map(({ object }) => object)).toEqual([name]);
      }
    }
  });

  test("a quick verify names each missing object that a moment needs", async () => {
    const { line, newest, names, replaced, verify } = await filled(secret);
    const prefix = `h1/log/a/${line.ref.line}/*`;
    const byLastFrame: Record<number, string[]> = {
      2: [],
      4: [`${prefix} with frames 3-4`],
      5: [`${prefix} with frames 5-5`],
      6: [`${prefix} with frames 6-6`],
      7: [`${prefix} from frame 7 on`],
    };
    const expected = (name: string): string[] => {
      if (name.includes("/log/")) return byLastFrame[parseLogName(name)!.last]!;
      if (name === baseName(newest)) return [`h1/bases/a/${line.ref.line}/* at frame 6`];
      if (name.includes("/layouts/")) return ["h1/layouts/*"];
      // Prune deletes the oldest base, and `seen` only extends a span.
      return /\/(bases|seen)\//.test(name) ? [] : [name];
    };
    for (const name of names)
      expect(await replaced(name, undefined, () => verify(true))).toEqual(expected(name));
  });
});

test("the writer's check covers REPOSITORY, the newest base and the frames after it, and reads no log", async () => {
  const { objects, repository, line, names, replaced } = await filled();
  objects.before = (call, name) => expect(`${call} ${name}`).not.toMatch(/get .*\/(log|pieces)\//);
  const found = [];
  for (const name of ["REPOSITORY", ...names]) {
    const problems = await replaced(name, undefined, () => verifyLine(repository, line.ref));
    if (problems.length > 0) found.push(name.split("/")[1] ?? name);
  }
  const parts = ["parts", "parts", "parts"];
  expect(found).toEqual(["REPOSITORY", "h1", "pieces", ...parts, "pieces", "bases", "log"]);
});

test("a full verify finds an overlapping object from a log that went another way", async () => {
  const { repository, line, verify } = await filled();
  const copy = await MadeUpLine.begin(repository, { set: "a", nowMs: START_MS + 1 });
  for (let count = 0; count < 5; count++) copy.write();
  const entry = await repository.putLog(line.ref, Buffer.concat(copy.frames.slice(4)));
  expect(await verify()).toContain(logName(entry));
});

test("frames that are damaged or do not follow each other are not archived", async () => {
  const { repository, line } = await filled();
  const damaged = Buffer.from(line.frames[1]!).fill(7, 90, 91);
  for (const bytes of [damaged, Buffer.concat([line.frames[1]!, line.frames[3]!]), Buffer.alloc(0)])
    await expect(repository.putLog(line.ref, bytes)).rejects.toThrow("are not archived");
});

test("an encrypted repository shows neither content nor its plain hashes, and is compressed", async () => {
  const plain = await filled();
  const { objects, names } = await filled(SECRET);
  const all = Buffer.concat([...objects.objects.values()].map(({ bytes }) => bytes));
  for (const text of ["compresses", "short", "hashSeed", "dkvF", SECRET])
    expect(all.includes(text)).toBe(false);
  expect(names.filter((name) => /pieces|log/.test(name) && plain.names.includes(name))).toEqual([]);
  const [largest] = (await objects.list("h1/pieces/")).sort((a, b) => b.bytes - a.bytes);
  expect(largest!.bytes).toBeLessThan(TABLE.length / 10);
});

test("a right checksum does not make an encrypted object pass after a change, under another name, or in clear", async () => {
  const { objects, repository } = await filled(SECRET);
  await repository.write("one", Buffer.from("first"));
  await repository.write("two", Buffer.from("second"));
  const [one, two] = [await objects.get("one"), await objects.get("two")];
  const renamed = Buffer.concat([one.subarray(0, 16), two.subarray(16)]);
  const changed = Buffer.from(one).fill(one[33]! ^ 1, 33, 34);
  for (const forged of [renamed, changed, sealObject("one", Buffer.from("first"), undefined)]) {
    await objects.put("one", withChecksum(forged));
    await expect(repository.read("one")).rejects.toThrow(DamagedObjectError);
  }
});

test("a missing, wrong or needless key is refused, and rekey rewrites one object", async () => {
  const { objects, repository, open } = await filled(SECRET);
  await expect(open()).rejects.toThrow("is encrypted: give its key");
  await expect(open(OTHER_SECRET)).rejects.toThrow("does not fit");
  await expect((await filled()).open(SECRET)).rejects.toThrow("is not encrypted");
  const before = new Map(objects.objects);
  await repository.rekey(OTHER_SECRET);
  const changed = [...objects.objects].filter(([name, held]) => before.get(name) !== held);
  expect(changed.map(([name]) => name)).toEqual(["REPOSITORY"]);
  await expect(open(SECRET)).rejects.toThrow("does not fit");
  expect(await verifyHistory(await open(OTHER_SECRET), "h1")).toEqual([]);
});

test("a later version is refused, and a lost REPOSITORY is not replaced by a new one", async () => {
  const { objects, open } = await filled();
  await objects.put("REPOSITORY", Buffer.from('{"version":2,"other":true}'));
  await expect(open()).rejects.toThrow("has version 2 of the format, and this dkv reads up to");
  await objects.delete("REPOSITORY");
  const creating = Repository.openOrCreate({ objects, random: seededBytes(3) });
  await expect(creating).rejects.toThrow("REPOSITORY is missing");
});

test("nodes that begin a repository at once share one key, and a history keeps its hash seed", async () => {
  const objects = new MemoryObjects({ wallMs: () => START_MS });
  const [first, second] = await Promise.all(
    [1, 2].map((seed) =>
      Repository.openOrCreate({ objects, secret: SECRET, random: seededBytes(seed) }),
    ),
  );
  await MadeUpLine.begin(first!);
  const history = await second!.history("h1");
  await second!.putHistory({ ...history, createdMs: 5 });
  await expect(second!.putHistory({ ...history, hashSeed: [0, 0] })).rejects.toThrow("hash seed");
});

test("a layout is stored when it changes, and stays the newest under a clock that is behind", async () => {
  const { repository } = await newRepository();
  const put = (timeMs: number, user: string) =>
    repository.putLayout("h1", timeMs, { mode: "server", sets: [], users: [[user, "on"]] });
  const userAt = async (timeMs: number) =>
    (await repository.layoutAt("h1", timeMs))?.users?.[0]?.[0];
  await put(100, "a");
  await put(200, "a");
  await put(300, "b");
  await put(250, "a");
  expect(await repository.layouts("h1")).toHaveLength(3);
  expect(await Promise.all([0, 299, 300, 301].map(userAt))).toEqual(["a", "a", "b", "a"]);
});

const FUZZ_SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);
const FUZZ_RUNS = Number(process.env["DKV_FUZZ_RUNS"] ?? 50);

test(`mangled objects and names give only the repository's own errors (DKV_FUZZ_SEED=${FUZZ_SEED})`, async () => {
  const random = seededBytes(FUZZ_SEED);
  const below = (end: number) => random(4).readUInt32LE() % end;
  const mangle = (bytes: Buffer): Buffer => {
    const at = below(bytes.length);
    const inserted = [random(1), random(4), Buffer.from("9".repeat(below(18))), Buffer.alloc(0)];
    const tail = bytes.subarray(below(8) === 0 ? bytes.length : at + below(5));
    return Buffer.concat([bytes.subarray(0, at), inserted[below(4)]!, tail]);
  };
  const { objects, repository, names, open } = await filled();
  const original = [...objects.objects];
  let refusals = 0;
  for (let round = 0; round < FUZZ_RUNS; round++) {
    const name = names[below(names.length)]!;
    const stored = await objects.get(name);
    const renamed = name.replace(/\d/g, (digit) => (below(20) === 0 ? `${below(10)}` : digit));
    await [
      async () => objects.put("REPOSITORY", mangle(await objects.get("REPOSITORY"))),
      () => objects.put(name, withChecksum(Buffer.concat([mangle(stored), Buffer.alloc(8)]))),
      async () => repository.write(name, mangle(await repository.read(name))),
      async () => repository.write(renamed, await repository.read(name)),
    ][below(4)]!();
    try {
      const opened = await open();
      if ((await verifyHistory(opened, "h1")).length > 0) refusals++;
      for (const set of await readCatalog(opened, "h1")) await flushesOf(opened, set, 5);
      await pruneHistory(opened, "h1", { nowMs: 2 * START_MS, keepMs: 1, isDryRun: true });
    } catch (error) {
      if (!(error instanceof RepositoryError)) throw error;
      refusals++;
    }
    objects.objects.clear();
    for (const [each, held] of original) objects.objects.set(each, held);
  }
  expect(refusals).toBeGreaterThan(FUZZ_RUNS / 2);
});

test("parseLogName refuses a number that is not exact", () => {
  const zeros = "0".repeat(16);
  const parse = (first: string) =>
    parseLogName(
      `h/log/s/00000001-0000000001-00000000/0000000000/000/001-${first}${`-${zeros}`.repeat(4)}-x`,
    );
  expect(parse(zeros)).toMatchObject({ first: 0, last: 1 });
  expect(parse("9".repeat(16))).toBeUndefined();
});
