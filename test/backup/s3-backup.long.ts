/**
 * A server that backs up to a real S3 server with encryption, through faults and a long outage; then restores of that backup,
 * whole and damaged. The tests of one server run in order and share its repository.
 */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { type Condition, makeUntil } from "../../scripts/start/waiting.ts";
import type { ObjectStore } from "../../src/backup/objects/object-store.ts";
import { openObjects } from "../../src/backup/objects/open-objects.ts";
import { readCatalog } from "../../src/backup/repository/catalog.ts";
import { piecesOf } from "../../src/backup/repository/documents.ts";
import { readKeyFile } from "../../src/backup/repository/keys.ts";
import { pieceName } from "../../src/backup/repository/names.ts";
import { Repository } from "../../src/backup/repository/repository.ts";
import { SystemClock } from "../../src/base/clock.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { DKV } from "../support/dkv-program.ts";
import { type MockAnswer, MockS3, s3Error } from "../support/mock-s3.ts";
import { askText, encodeRequest, nextValue, RawConnection } from "../support/raw-connection.ts";
import { S3_BUCKET, S3_KEYS, S3_SERVERS, type S3Server, s3Options } from "../support/s3-server.ts";
import { runProgram } from "../support/tool.ts";

const WAIT_MS_MAX = 120_000;
const TOOL_MS_MAX = 300_000;
const MIB = 1024 * 1024;
const REPOSITORY = `s3://${S3_BUCKET}/dkv`;
const KEY_COUNT = 2000;
/** Every value begins with it. Without encryption, the first one in an object would survive the compression. */
const MARK = "in-the-clear";
const ENVIRONMENT = { clock: new SystemClock(), random: Math.random };
const BUSY = s3Error(503, "SlowDown");
const CUT: MockAnswer = { status: 200, body: "<ListBucketResult>", end: "cut" };

setDefaultTimeout(5 * WAIT_MS_MAX);

interface Moment {
  readonly at: string;
  readonly values: readonly string[];
}

describe.each(S3_SERVERS)("an encrypted backup in %s", (_, start) => {
  let directory: string;
  let s3: S3Server;
  let mock: MockS3;
  let objects: ObjectStore;
  let server: DkvProcess;
  let client: RawConnection;
  const values: string[] = [];
  let writeCount = 0;
  const moments: Record<string, Moment> = {};
  const inScratch = (name: string) => path.join(directory, name);

  const backupFlags = (keyFile: string) => [
    ...["--backup-to", REPOSITORY, ...s3.flags("--backup-", mock.endpoint)],
    ...["--backup-key-file", inScratch(keyFile), "--backup-interval", "200ms"],
  ];

  beforeAll(async () => {
    directory = fs.mkdtempSync(path.join(os.tmpdir(), "dkv-s3-backup-"));
    for (const name of ["key", "other-key"])
      fs.writeFileSync(inScratch(name), `${randomBytes(32).toString("hex")}\n`);
    s3 = await start();
    mock = await MockS3.start(s3.endpoint);
    objects = openObjects(s3Options(s3.endpoint, "dkv/"), ENVIRONMENT);
    server = await DkvProcess.start({
      directory: inScratch("data"),
      arguments: backupFlags("key"),
    });
    client = await RawConnection.open(server.port);
  });

  afterAll(async () => {
    client?.close();
    await server?.kill();
    mock?.stop();
    await s3?.stop();
    fs.rmSync(directory, { recursive: true });
  });

  /** Overwrites the next keys with 1 KiB each, and expects that no write fails. */
  async function write(count: number): Promise<void> {
    for (let done = 0; done < count; done += 100) {
      const requests = Array.from({ length: Math.min(100, count - done) }, () => {
        const index = writeCount++ % KEY_COUNT;
        values[index] = MARK + randomBytes(1024).toString("latin1");
        return encodeRequest(["SET", `key:${index}`, values[index]]);
      });
      client.send(Buffer.concat(requests));
      for (const _ of requests) expect(await nextValue(client)).toBe("OK");
    }
  }

  /** Notes a time that lies strictly between two writes, and the data at that time. */
  async function note(name: string): Promise<void> {
    await Bun.sleep(5);
    moments[name] = { at: new Date().toISOString(), values: [...values] };
    await Bun.sleep(5);
  }

  const until = (what: string, isSo: Condition) =>
    makeUntil(WAIT_MS_MAX, 500)(what, isSo, () => server.output);

  /** Waits until the repository can restore all writes so far. Returns the number of gaps. */
  async function untilRestorable(): Promise<number> {
    await until("SAVE succeeds", async () => (await askText(client, "SAVE")) === "+OK");
    return Number(/backup_gaps:(\d+)/.exec(await askText(client, "INFO", "persistence"))![1]);
  }

  function tool(words: string[], keyFile = "key") {
    const flags = [...s3.flags("--", mock.endpoint), "--key-file", inScratch(keyFile)];
    return runProgram([...DKV, ...words, ...flags], { timeoutMs: TOOL_MS_MAX });
  }

  async function restore(at?: string, repository = REPOSITORY) {
    const target = path.join(fs.mkdtempSync(inScratch("restore-")), "data");
    const words = ["restore", repository, "--dir", target, ...(at ? ["--at", at] : [])];
    return { ...(await tool(words)), target };
  }

  async function expectRestored(expected: readonly string[], at?: string, from?: string) {
    const { status, stderr, target } = await restore(at, from);
    expect({ status, stderr }).toMatchObject({ status: 0 });
    const restored = await DkvProcess.start({ directory: target, arguments: [] });
    try {
      const reader = await RawConnection.open(restored.port);
      reader.send(encodeRequest(["MGET", ...expected.map((_, index) => `key:${index}`)]));
      const found = (await nextValue(reader)) as string[];
      expect(expected.findIndex((value, index) => found[index] !== value)).toBe(-1);
      expect(await askText(reader, "DBSIZE")).toBe(`:${expected.length}`);
      reader.close();
    } finally {
      await restored.kill();
    }
  }

  const namesIn = async (folder: string) =>
    (await objects.list("")).map(({ name }) => name).filter((name) => name.includes(`/${folder}/`));

  test("no object shows the data", async () => {
    await write(KEY_COUNT);
    expect(await askText(client, "SAVE")).toBe("+OK");
    // The empty object of a trial may go at any time.
    const listed = (await objects.list("")).filter(({ bytes }) => bytes > 0);
    expect(listed.reduce((sum, { bytes }) => sum + bytes, 0)).toBeGreaterThan(KEY_COUNT * 512);
    for (const { name } of listed) expect((await objects.get(name)).includes(MARK)).toBe(false);
  });

  test("503, silence, cut and lost replies cost no gap", async () => {
    mock.answers = [BUSY, "reset", "pass", "lose", CUT, "pass", "pass", BUSY, "lose"];
    while (mock.answers.length > 0) {
      await write(1);
      await Bun.sleep(100);
    }
    mock.onRequest = ({ method, url }) => {
      if (method !== "PUT" || !url.pathname.includes("/log/")) return;
      mock.answers = ["silence"];
      mock.onRequest = undefined;
    };
    await note("before the outage");
    await write(1);
    expect(await untilRestorable()).toBe(0);
    expect(mock.onRequest).toBeUndefined();
  });

  test("an endpoint without the repository gets nothing, and a trial leaves nothing", async () => {
    const trial = async () => {
      await askText(client, "TRIAL");
      return /backup_trial:(\w+)/.exec(await askText(client, "INFO", "persistence"))?.[1];
    };
    const empty = "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>";
    const methods = new Set<string>();
    let isElsewhere = true;
    mock.onRequest = ({ method, url }) => {
      if (!isElsewhere) return;
      methods.add(method);
      const isListing = url.searchParams.has("list-type");
      mock.answers = [isListing ? { status: 200, body: empty } : s3Error(404, "NoSuchKey")];
    };
    await until("SAVE misses the repository", async () =>
      (await askText(client, "SAVE")).includes("has no repository"),
    );
    methods.clear();
    await until("the trial misses it", async () => (await trial()) === "missing");
    expect(await askText(client, "SAVE")).toContain("has no repository");
    expect([...methods]).toEqual(["GET"]);
    isElsewhere = false;
    await until("the trial passes", async () => (await trial()) === "ok");
    await until("SAVE succeeds", async () => (await askText(client, "SAVE")) === "+OK");
    expect(await objects.list("TRIAL")).toEqual([]);
  });

  test("a long outage costs a gap and no write, and the disk stays bounded", async () => {
    expect(await askText(client, "CONFIG", "SET", "backup-log-max", "4mb")).toBe("+OK");
    mock.otherwise = BUSY;
    await write(1000);
    await note("in the outage");
    await until("the failure is logged", () =>
      server.output.includes(`${REPOSITORY} at ${mock.endpoint}: HTTP 503`),
    );
    await write(40_000);
    const logBytes = () =>
      [...new Bun.Glob("**/*.log").scanSync({ cwd: inScratch("data"), absolute: true })]
        .map((file) => fs.statSync(file, { throwIfNoEntry: false })?.size ?? 0)
        .reduce((sum, bytes) => sum + bytes);
    await until("the log is cut", () => logBytes() < 20 * MIB);
    mock.otherwise = "pass";
    await untilRestorable();
    await write(100);
    await untilRestorable();
    await write(100);
    expect(await untilRestorable()).toBe(1);
    expect(server.output).toContain("gap");
    expect(server.output).not.toContain(S3_KEYS.secretAccessKey);
    await server.kill();
  });

  test("both sides of the gap restore, also through faults, and the gap is an error", async () => {
    mock.answers = ["pass", BUSY, "pass", "pass", "lose", "pass", "pass", "reset", "pass", BUSY];
    await expectRestored(values);
    await expectRestored(moments["before the outage"]!.values, moments["before the outage"]!.at);
    const { status, stderr } = await restore(moments["in the outage"]!.at);
    expect([status, stderr]).toEqual([1, expect.stringContaining("gap")]);
    expect(await tool(["backup", "verify", REPOSITORY])).toMatchObject({ status: 0 });
  });

  test("another key opens nothing", async () => {
    const { status, stderr } = await tool(["backup", "list", REPOSITORY], "other-key");
    expect([status > 0, stderr]).toEqual([true, expect.stringContaining("key")]);
  });

  /** Returns an object that the newest moment uses. It is spare if an older base restores that moment without it. */
  async function usedObject(folder: string): Promise<{ name: string; isSpare: boolean }> {
    if (folder === "log") return { name: (await namesIn(folder)).at(-2)!, isSpare: false };
    const secret = readKeyFile(inScratch("key"));
    const repository = await Repository.open({ objects, secret, random: randomBytes });
    const [set] = await readCatalog(repository, (await repository.historyIds())[0]!);
    const pieces: string[][] = [];
    for (const base of set!.spans.at(-1)!.bases)
      pieces.push(piecesOf(await repository.readBase(base)).map(({ id }) => pieceName(base, id)));
    const name = pieces.at(-1)![0]!;
    return { name, isSpare: pieces.some((names) => !names.includes(name)) };
  }

  const DAMAGES: [string, (name: string, bytes: Buffer, other: Buffer) => Promise<void>][] = [
    ["changed", (name, bytes) => objects.put(name, bytes.with(40, bytes[40]! ^ 1))],
    ["swapped", (name, _, other) => objects.put(name, other)],
    ["missing", (name) => objects.delete(name)],
  ];

  describe.each(["log", "pieces"])("an object in %s", (folder) => {
    test.each(DAMAGES)("that is %s is named", async (how, damage) => {
      const { name, isSpare } = await usedObject(folder);
      const other = (await namesIn(folder)).findLast((each) => each !== name)!;
      const bytes = await objects.get(name);
      await damage(name, bytes, await objects.get(other));
      const results = [await restore(), await tool(["backup", "verify", REPOSITORY])];
      await objects.put(name, bytes);
      // Only its frames tell which log object is missing.
      const named = how === "missing" && folder === "log" ? name.split("/", 4).join("/") : name;
      for (const { stdout, stderr } of results) expect(stdout + stderr).toContain(named);
      expect(results.map(({ status }) => status)).toEqual([isSpare ? 0 : 1, 1]);
    });
  });

  // A directory takes them far sooner than moto, whose listings slow down with each object.
  test("more than 1,000 objects of the log restore after a copy from a directory", async () => {
    const flags = ["--backup-to", inScratch("many"), "--backup-key-file", inScratch("key")];
    server = await DkvProcess.start({ directory: inScratch("many-data"), arguments: flags });
    client = await RawConnection.open(server.port);
    values.length = writeCount = 0;
    for (let round = 0; round < 1020; round++) {
      await write(1);
      expect(await askText(client, "SAVE")).toBe("+OK");
    }
    await server.kill();
    const from = openObjects({ kind: "directory", path: inScratch("many") }, ENVIRONMENT);
    const to = openObjects(s3Options(s3.endpoint, "many/"), ENVIRONMENT);
    const listed = await from.list("");
    expect(listed.filter(({ name }) => name.includes("/log/")).length).toBeGreaterThan(1000);
    for (const { name } of listed) await to.put(name, await from.get(name));
    await expectRestored(values, undefined, `s3://${S3_BUCKET}/many`);
  });
});
