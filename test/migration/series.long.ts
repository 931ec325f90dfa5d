/** Time series on each way in and out. commands/dump/series.test.ts has the format. */
import {
  afterAll,
  afterEach,
  beforeAll,
  expect,
  mock,
  setDefaultTimeout,
  spyOn,
  test,
} from "bun:test";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { indexesOf } from "../../src/search/index/indexes.ts";
import * as replyValues from "../../src/tools/client/reply-value.ts";
import { RemoteValue } from "../../src/tools/remote/remote-value.ts";
import { askAll } from "../support/dkv-cluster.ts";
import { ManagedDkv, runDkv } from "../support/managed-dkv.ts";
import { encodeRequest } from "../support/raw-connection.ts";
import { StaticCluster } from "../support/static-cluster.ts";
import { expectEqual, runToolHere, verify } from "../support/verify.ts";
import { keyOf, rdbOf } from "./load/rdb-bytes.ts";
import { modulePayload, plainChunk, plainHead, seriesValue } from "./load/series-bytes.ts";
import { imageOf, StartingNode } from "./load/starting-node.ts";

setDefaultTimeout(120_000);

/** `large` is too long for one RESTORE of an import or a scan. Its rule begins within a bucket. */
const LARGE_SAMPLES = 34_000;
const root = mkdtempSync(join(tmpdir(), "dkv-series-"));
const EXPORTED = join(root, "exported.rdb");
const source = ManagedDkv.prepare(["--maxmemory", "256mb"]);
let target: StartingNode;

interface Side {
  readonly port: number;
}

/** Returns the replies to commands with semicolons between them. */
async function ask({ port }: Side, lines: string): Promise<string[]> {
  const commands = lines.split(/;\s+/).map((line) => line.split(" "));
  return (await askAll(port, commands)).map(String);
}

async function runImport({ port }: Side, ...words: string[]): Promise<string> {
  const { status, stdout, stderr } = await runToolHere(["import", ...words, "-p", `${port}`]);
  return `${status} ${stdout}${stderr}`;
}

function writeAof(lines: string): string {
  const path = join(root, "commands.aof");
  writeFileSync(
    path,
    Buffer.concat(lines.split("; ").map((line) => encodeRequest(line.split(" ")))),
  );
  return path;
}

const scan = () => [`redis://127.0.0.1:${source.port}`, "--scan"];

/** `openCount` is the number of samples in the open bucket of `large`. */
async function expectCopy(side: Side, openCount: number): Promise<void> {
  await expectEqual(source.port, side.port);
  const lines =
    "TS.MADD large 99999 1 small 99 1; TS.GET counts; TS.GET sums; TS.QUERYINDEX size=l";
  expect(await ask(side, lines)).toEqual(["99999,99", `30000,${openCount}`, "10,26", "large"]);
}

beforeAll(async () => {
  await source.restart();
  target = await new StartingNode(imageOf({})).start();
  const samples = Array.from({ length: LARGE_SAMPLES }, (_, time) => `large ${time} ${time / 7}`);
  const replies = await ask(
    source,
    `TS.CREATE large UNCOMPRESSED DUPLICATE_POLICY SUM LABELS size l; TS.MADD ${samples.join(" ")} large 5 1e308 large 5 1e308;
     TS.ADD large 6 nan ON_DUPLICATE LAST;
     TS.CREATE counts; TS.CREATERULE large counts AGGREGATION count 10000; TS.ADD large ${LARGE_SAMPLES} 1;
     TS.ALTER large DUPLICATE_POLICY LAST IGNORE 5 5; PEXPIREAT large 4000000000000;
     TS.CREATE small; TS.CREATE sums; TS.CREATERULE small sums AGGREGATION sum 10; TS.MADD small 12 12 small 14 14`,
  );
  expect(replies.filter((reply) => reply.includes("ERR"))).toEqual([]);
  await source.terminate();
  const { exitCode, stdout, stderr } = await runDkv(["export", source.directory, EXPORTED]);
  expect(`${exitCode} ${stdout}${stderr}`).toMatch(/^0 .*has time series/s);
  await source.restart();
});
afterEach(async () => {
  mock.restore();
  await ask(target, "FLUSHALL");
});
afterAll(async () => {
  await Promise.all([source.dispose(), target.stop()]);
  rmSync(root, { recursive: true });
});

test("a server loads an export at its first start", async () => {
  const image = imageOf({ "dump.rdb": await Bun.file(EXPORTED).bytes() });
  const node = await new StartingNode(image).start();
  await expectCopy(node, 1).finally(() => node.stop());
});

test("dkv import keeps links and open buckets, and --keep-existing the target's series", async () => {
  expect(await runImport(target, EXPORTED)).toStartWith("0 ");
  await expectCopy(target, 1);
  expect(await runImport(target, EXPORTED, "--keep-existing")).toStartWith("0 ");
  expect(await ask(target, "TS.GET large; DBSIZE")).toEqual(["99999,1", "4"]);
});

test("a scan computes the open buckets of large series, and of payloads without links, as Redis has them", async () => {
  const { whole } = RemoteValue.prototype;
  spyOn(RemoteValue.prototype, "whole").mockImplementation(async function (
    this: RemoteValue,
    command,
  ) {
    const times = { small: [12, 14], sums: [] }[this.key];
    if (times === undefined) return await whole.call(this, command);
    return { text: modulePayload(seriesValue(8, plainHead(), plainChunk(times))), expiresAtMs: 0 };
  });
  expect(await runImport(target, ...scan())).toMatch(/^0 .*open buckets/s);
  await expectCopy(target, 4001);
});

test("MIGRATE keeps the rules, and dkv verify finds a sample, a label and a rule", async () => {
  const migrate = `MIGRATE 127.0.0.1 ${target.port}  0 60000 COPY KEYS large counts sums small`;
  expect(await ask(source, migrate)).toEqual(["OK"]);
  await ask(target, "PEXPIREAT large 4000000000000");
  await expectEqual(source.port, target.port);
  await ask(target, "TS.ADD large 4096 1; TS.ALTER counts LABELS a b; TS.DELETERULE small sums");
  const { status, stdout } = await verify(source.port, target.port);
  expect(status).toBe(1);
  for (const place of ["sample at 4096", "labels", "rules", "source key"])
    expect(stdout).toContain(place);
});

test("a dry run names a series that dkv cannot hold, and --skip modules imports the others", async () => {
  const path = join(root, "late.rdb");
  const keyAt = (key: string, time: number) =>
    keyOf(7, key, seriesValue(8, plainHead(), plainChunk([time])));
  writeFileSync(path, rdbOf("REDIS0012", keyAt("late", 2 ** 60), keyAt("k", 1)));
  expect(await runImport(target, path, "--dry-run")).toMatch(/^1 .*"late": .* timestamp beyond/s);
  expect(await runImport(target, path, "--skip", "modules")).toStartWith("0 ");
  expect(await ask(target, "KEYS *")).toEqual(["k"]);
});

test("a rule between two slots is an obstacle for a sharded target", async () => {
  const cluster = await StaticCluster.start({ sets: [1, 1], redirect: "forward" });
  const node = cluster.members[0]!;
  try {
    for (const from of [[EXPORTED], scan()])
      expect(await runImport(node, ...from, "--match", "s*", "--dry-run")).toMatch(
        /^1 .*"sums" is in another slot/s,
      );
    expect(await runImport(node, EXPORTED, "--match", "s*", "--skip", "modules")).toStartWith("0 ");
    expect(await ask(node, "TS.GET small")).toEqual(["14,14"]);
  } finally {
    await cluster.stop();
  }
});

test("a target that is too old is refused before the first write", async () => {
  const { infoFields } = replyValues;
  using _ = spyOn(replyValues, "infoFields").mockImplementation((text) =>
    // Only the target is asked for its limits.
    infoFields(
      text.includes("value_bytes_max")
        ? text.replace(/dkv_version:.*/g, "dkv_version:0.13.0")
        : text,
    ),
  );
  const before = await ask(target, "DBSIZE");
  for (const from of [[EXPORTED], scan(), [writeAof("SET refused 1")]])
    expect(await runImport(target, ...from, "--replace")).toMatch(
      /^2 .*the target runs dkv 0.13.0, and this version works only with 0.14.0 or later/s,
    );
  expect(await ask(target, "DBSIZE")).toEqual(before);
});

test("--skip modules passes the series that the user of a scan may not read", async () => {
  await ask(source, "ACL SETUSER some on >secret ~* &* +@all -@timeseries");
  const from = [`redis://some:secret@127.0.0.1:${source.port}`, "--scan"];
  expect(await runImport(target, ...from)).not.toStartWith("0 ");
  expect(await runImport(target, ...from, "--skip", "modules")).toMatch(/^0 .*TSDB-TYPE: 4/s);
});

test("an export and an import replace an index of labels that dkv check calls damaged", async () => {
  const node = await new StartingNode(imageOf({})).start();
  const { store } = node.server.context;
  await ask(node, "TS.ADD k 1 1 LABELS a 1");
  await store.runUnit(() => {
    const index = indexesOf(store).labels.open()!;
    const [term] = index.termsOf(0).keys();
    index.change(() => index.postings.remove(term!, 0));
  });
  expect(await ask(node, "TS.ALTER k; TS.QUERYINDEX a=1")).toEqual(["OK", ""]);
  await node.stop();
  const [directory, path] = [join(root, "data"), join(root, "repaired.rdb")];
  mkdirSync(join(directory, "tables"), { recursive: true });
  for (const [name, bytes] of node.fileSystem.image()) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), bytes);
  }
  expect((await runDkv(["check", directory])).stdout).toMatch(/labels is damaged.*Run dkv export/);
  expect(await runDkv(["export", directory, path])).toMatchObject({ exitCode: 0 });
  expect(await runImport(target, path)).toStartWith("0 ");
  expect(await ask(target, "TS.QUERYINDEX a=1")).toEqual(["k"]);
});
