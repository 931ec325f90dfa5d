/** A start beside Redis's files. */

import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DiskError, StartupError } from "../../../src/base/errors.ts";
import { ORIGIN_FIELD } from "../../../src/migration/files/known-files.ts";
import { passRedisFiles } from "../../../src/migration/load/first-start.ts";
import { checkDirectory } from "../../../src/store/check/check-directory.ts";
import { readIdentity, writeIdentity } from "../../../src/store/directory/identity.ts";
import { string } from "../../commands/dump/old-encodings.ts";
import { CrashStates, seededRandom } from "../../support/crash-states.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { freePort } from "../../support/dkv-process.ts";
import { DKV } from "../../support/dkv-program.ts";
import { askValue, encodeRequest, RawConnection } from "../../support/raw-connection.ts";
import type { DiskImage } from "../../support/traced-file-system.ts";
import { START_MS } from "./loading-server.ts";
import { expiring, keyOf, MODULE, rdbOf } from "./rdb-bytes.ts";
import { DIRECTORY, imageOf, StartingNode } from "./starting-node.ts";

type Files = Record<string, string | Uint8Array>;

const text = (key: string, value: string) => keyOf(0, key, string(value));
const commands = (...lines: string[]) =>
  Buffer.concat(
    lines.map((line) =>
      line.startsWith("#") ? Buffer.from(line) : encodeRequest(line.split(" ")),
    ),
  );
const RDB = rdbOf("REDIS0010", text("from", "rdb"));
const OLD_AOF = commands("SET from aof");

/** The first file is the base. */
function aofDirectory(...files: Uint8Array[]): Files {
  const lines = files.map((_, at) => `file ${at} seq ${at || 1} type ${at === 0 ? "b" : "i"}\n`);
  return {
    "appendonlydir/appendonly.aof.manifest": lines.join(""),
    ...Object.fromEntries(files.map((bytes, at) => [`appendonlydir/${at}`, bytes])),
  };
}

/** Such as "a=1 3:b=2", for strings in databases 0 and 3. */
async function served(node: StartingNode): Promise<string> {
  const { keys } = await node.contents();
  return keys.map(({ db, key, value }) => `${db === 0 ? "" : `${db}:`}${key}=${value}`).join(" ");
}

const beside = (files: Files, ...flags: string[]) => new StartingNode(imageOf(files), flags);

/** Returns the message. The directory has to be as it was. */
async function refusal(files: Files, ...flags: string[]): Promise<string> {
  const node = beside(files, ...flags);
  const error = await node.start().then(
    () => node.stop(),
    (thrown) => thrown,
  );
  expect(error).toBeInstanceOf(StartupError);
  expect([...node.fileSystem.image().keys()]).toEqual([...imageOf(files).keys()]);
  expect(node.fileSystem.openFiles).toBe(0);
  return error.message;
}

test("appendonly chooses between the files, and has to be given if both are there", async () => {
  const both = { "dump.rdb": RDB, "appendonly.aof": OLD_AOF };
  expect(await refusal(both)).toMatch(/dump.rdb \(written 19\d\d-.*appendonly.aof \(written 19/);
  expect(await served(beside(both, "--appendonly", "yes"))).toBe("from=aof");
  expect(await served(beside(both, "--appendonly", "no"))).toBe("from=rdb");
  expect(await served(beside({ "dump.rdb": RDB }, "--appendonly", "yes"))).toBe("from=rdb");
  expect(await served(beside({ ...both, own: RDB }, "--dbfilename", ""))).toBe("from=aof");
  expect(await served(beside({ own: RDB }, "--dbfilename", "own"))).toBe("from=rdb");
  const renamed = { "d/f.manifest": "file x seq 1 type i\n", "d/x": OLD_AOF };
  const flags = ["--appenddirname", "d", "--appendfilename", "f"];
  expect(await served(beside(renamed, ...flags))).toBe("from=aof");
});

test("nothing expires while an AOF is replayed, and each file begins in database 0", async () => {
  const files = aofDirectory(
    rdbOf("REDIS0012", expiring(1000, text("base", "1")), expiring(1000, text("gone", "1"))),
    commands("#TS:1\r\n", "SET k 5 PXAT 1000", "INCR k", "SELECT 3", "SET other 1"),
    commands("MULTI", "PERSIST k", "INCR base", "EXEC", "#TS:2\r\n", "PERSIST base"),
  );
  const node = beside(files);
  expect(await served(node)).toBe("base=2 k=6 3:other=1");

  const again = await new StartingNode(node.fileSystem.image()).start();
  const client = await RawConnection.open(again.port);
  expect(await askValue(client, "FEED", "LIST")).toEqual([]);
  expect(again.lines.join()).not.toContain("import");
  client.close();
  await again.stop();
});

test("a start serves when its indexes are complete", async () => {
  const documents = Array.from({ length: 3000 }, (_, at) => `HSET d:${at} t word`);
  const aof = commands(...documents, "FT.CREATE i SCHEMA t TEXT");
  const node = await beside({ "appendonly.aof": aof }).start();
  const client = await RawConnection.open(node.port);
  expect(await askValue(client, "FT.SEARCH", "i", "word", "LIMIT", "0", "0")).toEqual([3000]);
  client.close();
  await node.stop();
});

test("only the last file may be torn, and only with aof-load-truncated", async () => {
  const whole = Buffer.concat([RDB, commands("SET a 1")]);
  const torn = { "appendonly.aof": Buffer.concat([whole, commands("MULTI", "SET a 2")]) };
  const node = beside(torn);
  expect(await served(node)).toBe("a=1 from=rdb");
  expect(node.warnings).toContain(`that begins at offset ${whole.length}`);
  expect(await refusal(torn, "--aof-load-truncated", "no")).toContain("ends within a command");
  const early = aofDirectory(RDB, OLD_AOF.subarray(0, -1), OLD_AOF);
  expect(await refusal(early)).toContain("appendonlydir/1 ends within a command");
});

test("only the last file may end in zeros, and only with aof-load-corrupt-tail-max-size", async () => {
  const zeros = Buffer.alloc(100);
  const allowed = ["--aof-load-corrupt-tail-max-size", "4096"];
  const files = { "appendonly.aof": Buffer.concat([RDB, commands("SET a 1"), zeros]) };
  const node = beside(files, ...allowed);
  expect(await served(node)).toBe("a=1 from=rdb");
  expect(node.warnings).toContain("the last 100 bytes are left out");
  expect(await refusal(files)).toContain("aof-load-corrupt-tail-max-size to 101");
  const early = aofDirectory(RDB, Buffer.concat([OLD_AOF, zeros]), OLD_AOF);
  expect(await refusal(early, ...allowed)).toContain(
    "appendonlydir/1 has bytes that are no command",
  );
});

test("a cut or changed file is refused, and leaves nothing behind", async () => {
  const changed = Buffer.from(RDB.toString("latin1").replace("rdb", "xdb"), "latin1");
  expect(await refusal({ "dump.rdb": changed })).toContain("the checksum does not match");
  expect(await refusal({ "dump.rdb": RDB.subarray(0, -1) })).toContain("the file ends within");
  expect(await refusal({ "dump.rdb": "" })).toContain("the file ends within");
  expect(await refusal(aofDirectory(changed, OLD_AOF))).toContain("the checksum does not match");
  const zeros = Buffer.concat([OLD_AOF, Buffer.alloc(9)]);
  expect(await refusal(aofDirectory(RDB, zeros))).toContain(
    `appendonlydir/1 has bytes that are no command at offset ${OLD_AOF.length}`,
  );
  expect(await refusal(aofDirectory(RDB, commands("SET a 1", "LPUSH from x")))).toContain(
    'appendonlydir/1 at offset 27: LPUSH "from" was refused: WRONGTYPE',
  );
});

test("data that dkv cannot hold stops the start, unless import-skip names it", async () => {
  const files = aofDirectory(
    rdbOf("REDIS0010", keyOf(7, "document", MODULE), text("a", "1")),
    commands("SELECT 20", "SET far 1", "FLUSHALL", "SELECT 0"),
    commands("MULTI", "ARSET array 0 x", "SET b 2", "EXEC"),
    commands("NOSUCH", `SET long ${"x".repeat(1_100_000)}`, "GRAPH.QUERY t 1"),
  );
  const skipped: string[] = [];
  for (const [kind, shown] of [
    ["modules", 'key "document"'],
    ["databases", 'key "far" in database 20'],
    ["arrays", 'key "array": dkv has no command ARSET'],
    ["commands", "dkv has no command NOSUCH"],
    ["oversized", 'key "long": SET with 1100000 bytes'],
  ] as const) {
    const message = await refusal(files, "--import-skip", skipped.join());
    expect(message).toContain(shown);
    expect(message).toEndWith(`--import-skip ${kind}`);
    skipped.push(kind);
  }
  const node = beside(files, "--import-skip", ...skipped);
  expect(await served(node)).toBe("b=2");
  expect(node.warnings).toContain('"kind":"modules","count":2');
});

test("a directory that has data is refused beside other files, and keeps its data", async () => {
  const first = await beside({}).start();
  const client = await RawConnection.open(first.port);
  await askValue(client, "SET", "own", "1");
  client.close();
  await first.stop();
  const identity = readIdentity(first.fileSystem, DIRECTORY);
  writeIdentity(first.fileSystem, DIRECTORY, { ...identity, format: 1 });
  // With IMPORTING: an older version has started after a crash at the beginning of an import.
  for (const extra of [{}, { IMPORTING: "" }]) {
    const image = [...first.fileSystem.image(), ...imageOf({ "dump.rdb": RDB, ...extra })];
    const node = new StartingNode(new Map(image));
    await expect(node.start()).rejects.toThrow(/not read .*dump.rdb.*move the files.*empty dir/);
    expect(node.fileSystem.openFiles).toBe(0);
    node.fileSystem.remove(`${DIRECTORY}/dump.rdb`);
    expect(await served(node)).toBe("own=1");
  }
  const following = new StartingNode(first.fileSystem.image(), ["--replicaof", "127.0.0.1", "1"]);
  await expect(following.start()).rejects.toThrow("remove replicaof");
});

async function imageAfterStart(files: Files): Promise<DiskImage> {
  const node = await beside(files).start();
  await node.stop();
  return node.fileSystem.image();
}

const overlaid = (image: DiskImage, files: Files) =>
  new StartingNode(new Map([...image, ...imageOf(files)]));

test("a server that has never stored anything imports files that come later", async () => {
  expect(await served(overlaid(await imageAfterStart({}), { "dump.rdb": RDB }))).toBe("from=rdb");
});

test("IMPORTING deletes no data but that of its own unfinished import", async () => {
  const image = await imageAfterStart({ "dump.rdb": RDB });
  const marker = image.get(`${DIRECTORY}/IMPORTED`)!;
  const without = (name: string) => new Map([...image].filter(([path]) => !path.endsWith(name)));
  for (const node of [
    // A copy after the import, over one from during it.
    overlaid(image, { IMPORTING: marker }),
    // A backup of another server, over an interrupted import.
    overlaid(without("IMPORTED"), { IMPORTING: `{"directoryId":"${"0".repeat(32)}"}` }),
    overlaid(without("IDENTITY"), { IMPORTING: marker }),
  ]) {
    expect(() => passRedisFiles(node.parts)).toThrow("If the data is complete, remove IMPORTING");
    await expect(node.start()).rejects.toThrow("If the data is complete, remove IMPORTING");
    expect(node.fileSystem.changeCount).toBe(0);
  }

  const again = new StartingNode(imageOf({ "dump.rdb": RDB.subarray(0, -1), IMPORTED: marker }));
  await expect(again.start()).rejects.toThrow("the file ends within");
});

/** Gives IMPORTED one time, and all other files another. */
function withTimes(node: StartingNode, importedMs: number, othersMs: number): StartingNode {
  const status = node.fileSystem.status.bind(node.fileSystem);
  node.fileSystem.status = (path) => ({
    ...status(path),
    modifiedMs: path.endsWith("IMPORTED") ? importedMs : othersMs,
  });
  return node;
}

test("only the content tells the imported files from those that Redis has written since", async () => {
  const both = { "dump.rdb": RDB, ...aofDirectory(RDB, OLD_AOF) };
  const first = await beside(both, "--appendonly", "yes").start();
  await first.stop();
  const image = first.fileSystem.image();
  expect(await served(withTimes(new StartingNode(image), 1, 2))).toBe("from=aof");
  passRedisFiles(new StartingNode(image).parts);
  for (const changed of [
    { "dump.rdb": rdbOf("REDIS0010", text("from", "new")) },
    { "appendonlydir/1": Buffer.concat([OLD_AOF, OLD_AOF]) },
    { "appendonlydir/2": OLD_AOF },
  ]) {
    const node = withTimes(overlaid(image, changed), 2, 1);
    await expect(node.start()).rejects.toThrow("dkv has not read");
    expect(() => passRedisFiles(node.parts)).toThrow("dkv has not read");
  }
});

test("a store that was put back does not take a later export of itself for its own", async () => {
  const exportAt = (image: DiskImage, sequence: number) => {
    const { directoryId } = readIdentity(new StartingNode(image).fileSystem, DIRECTORY);
    const origin = [250, string(ORIGIN_FIELD), string(`${directoryId} ${sequence}`)];
    return overlaid(image, { "dump.rdb": rdbOf("REDIS0010", origin, text("from", "later")) });
  };
  const first = await beside({ "dump.rdb": RDB }).start();
  const { nextSequence } = first.server.context.store.log;
  await first.stop();
  const image = first.fileSystem.image();
  expect(await served(exportAt(image, nextSequence))).toBe("from=rdb");
  await expect(exportAt(image, nextSequence + 1).start()).rejects.toThrow("dkv has not read");
  expect(await served(exportAt(await imageAfterStart({}), nextSequence))).toBe("from=later");
});

test("after an import by 0.14.0 the times decide, once", async () => {
  const writtenAt = (ms: number) =>
    rdbOf("REDIS0010", [250, string("ctime"), string(`${ms / 1000}`)], text("from", "rdb"));
  const image = await imageAfterStart({ "dump.rdb": RDB });
  const of0140 = (files: Files, importedMs: number, othersMs: number) =>
    withTimes(
      overlaid(image, { IMPORTED: '{"source":"/data/dump.rdb"}', ...files }),
      importedMs,
      othersMs,
    );
  const kept = of0140({ "appendonly.aof": OLD_AOF }, 2, 1);
  expect(await served(kept)).toBe("from=rdb");
  expect(await served(withTimes(new StartingNode(kept.fileSystem.image()), 1, 2))).toBe("from=rdb");
  await expect(of0140({}, 1, 2).start()).rejects.toThrow("dkv has not read");
  // A copy of the directory has the time of the copy.
  const [before, after] = [START_MS - 5000, START_MS + 5000].map(writtenAt);
  expect(await served(of0140({ "dump.rdb": before! }, 2 * START_MS, 3 * START_MS))).toBe(
    "from=rdb",
  );
  await expect(of0140({ "dump.rdb": after! }, 3 * START_MS, 2 * START_MS).start()).rejects.toThrow(
    "dkv has not read",
  );
});

test("replicaof supersedes the files, and may stay after the cut-over", async () => {
  const flags = ["--replicaof", "127.0.0.1", `${freePort()}`];
  const first = await beside({ "dump.rdb": RDB }, ...flags).start();
  const lines = ["REPLICAOF NO ONE", "SET own 1"].map((line) => line.split(" "));
  expect(await askAll(first.port, lines)).toEqual(["OK", "OK"]);
  await first.stop();
  expect(await served(new StartingNode(first.fileSystem.image(), flags))).toBe("own=1");
});

test("an import evicts nothing, and waits while a flush makes room", async () => {
  const keys = Array.from({ length: 200 }, (_, at) => keyOf(0, `${at}`, string(randomBytes(5000))));
  const files = { "dump.rdb": rdbOf("REDIS0010", keys) };
  const cacheOf = (size: string) => {
    const node = beside(files, "--maxmemory-policy", "allkeys-random", "--max-data", size);
    // Each batch ends a turn, so the load meets every refusal, on a machine of any speed.
    node.clock.scheduler.shouldYield = () => true;
    return node;
  };
  expect((await cacheOf("1200kb").contents()).keys).toHaveLength(keys.length);

  const tooSmall = cacheOf("500kb");
  tooSmall.clock.isHurried = true;
  const error = await tooSmall.start().catch((thrown) => thrown);
  expect(error.message).toEndWith("an import evicts no key. Raise max-data");
});

test("an unreadable file stops the start with advice, and a directory is no file", async () => {
  const node = beside({ "dump.rdb": RDB });
  node.fileSystem.open = (path) => {
    throw new DiskError("cannot open: EACCES", { path });
  };
  await expect(node.start()).rejects.toThrow("dump.rdb). Let this user read them");
  expect(await served(beside({ "dump.rdb/x": "", "appendonly.aof/x": "" }))).toBe("");
});

test("a node of a cluster is refused beside the files, and changes nothing", () => {
  const node = beside({ "dump.rdb": RDB });
  expect(() => passRedisFiles(node.parts)).toThrow("give them to dkv import");
  expect(node.fileSystem.changeCount).toBe(0);
  expect(() => passRedisFiles(beside({ IMPORTING: "" }).parts)).toThrow("cluster-enabled no");
});

test("clients get LOADING until the data is durable", async () => {
  const node = beside({ "dump.rdb": RDB }, "--appendfsync", "no");
  node.fileSystem.holdsSyncs = true;
  const started = node.start();
  await until("the log is synced", () => node.fileSystem.heldSyncs > 0);
  const client = await RawConnection.open(node.port);
  for (const line of ["GET from", "SET a 1", "PING", "DBSIZE", "EVAL return 0"])
    expect(await askValue(client, ...line.split(" "))).toStartWith("-LOADING Redis is loading");
  const info = await askValue(client, "INFO", "persistence");
  expect(info).toContain("\r\nloading:1\r\n");
  expect(info).toContain(`loading_loaded_bytes:${RDB.length}\r\nloading_loaded_perc:100.00`);
  node.fileSystem.holdsSyncs = false;
  while (node.fileSystem.heldSyncs > 0) node.fileSystem.endSync(0);
  await started;
  expect(await askValue(client, "GET", "from")).toBe("rdb");
  expect(await askValue(client, "INFO", "persistence")).not.toContain("loading_total_bytes");
  client.close();
  await node.stop();
});

/** Returns the different states in which a loss of power may leave the disk during the node's start. */
async function crashStatesOf(node: StartingNode): Promise<DiskImage[]> {
  await node.start();
  const trace = [...node.fileSystem.trace];
  await node.stop();
  const disk = new CrashStates(node.fileSystem);
  const random = seededRandom(1);
  const images = new Map<string, DiskImage>();
  for (const { change } of trace) {
    disk.add(change);
    for (const { image } of disk.states(random)) {
      // The store's files are deleted unread while IMPORTING is there.
      const isImporting = image.has(`${DIRECTORY}/IMPORTING`);
      const shape = [...image].map(([path, bytes]) =>
        isImporting && /\/(wal|tables)\//.test(path) ? "store" : `${path} ${Bun.hash(bytes)}`,
      );
      images.set([...new Set(shape)].sort().join(), image);
    }
  }
  return [...images.values()];
}

test("after a loss of power at any step the next start has all data once", async () => {
  const files = { ...aofDirectory(RDB, commands("INCR n", "INCR n")), "notes.txt": "mine" };
  const fresh = await crashStatesOf(beside(files, "--appendfsync", "no"));
  const unfinished = fresh.findLast(
    (image) => image.has(`${DIRECTORY}/IMPORTING`) && image.has(`${DIRECTORY}/tables/CURRENT`),
  )!;
  const images = [...fresh, ...(await crashStatesOf(new StartingNode(unfinished)))];
  expect(images.length).toBeGreaterThan(20);
  for (const image of images) {
    const node = new StartingNode(image);
    expect(await served(node)).toBe("from=rdb n=2");
    expect(node.warnings).toBe("");
    const after = node.fileSystem.image();
    for (const [path, bytes] of imageOf(files))
      expect(bytes).toEqual(Buffer.from(after.get(path)!));
  }

  const { fileSystem } = new StartingNode(unfinished);
  const checked = { fileSystem, directory: DIRECTORY, onProgress: () => undefined };
  expect(() => checkDirectory(checked)).toThrow("has only a part of Redis's data");
  const without = new Map([...unfinished].filter(([path]) => !path.includes("appendonlydir")));
  await expect(new StartingNode(without).start()).rejects.toThrow("Put the files back");
});

test("redis-server is taken as the first word, and finds its files in the working directory", async () => {
  const cwd = mkdtempSync(join(tmpdir(), "dkv-first-start-"));
  writeFileSync(join(cwd, "dump.rdb"), RDB);
  const port = freePort();
  const words = ["redis-server", "--bind", "127.0.0.1", "--port", `${port}`];
  const child = Bun.spawn([...DKV, ...words], { cwd, stdout: "ignore", stderr: "inherit" });
  try {
    await until("the key is served", async () => {
      const client = await RawConnection.open(port).catch(() => undefined);
      const reply = client && (await askValue(client, "GET", "from"));
      client?.close();
      return reply === "rdb";
    });
  } finally {
    child.kill("SIGKILL");
    await child.exited;
    rmSync(cwd, { recursive: true });
  }
});
