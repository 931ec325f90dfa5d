/** What Redis 8 and its modules write, on each way in. The bytes are put together by hand. */
import { afterEach, beforeEach, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { string } from "../commands/dump/old-encodings.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { encodeRequest } from "../support/raw-connection.ts";
import { runToolHere } from "../support/verify.ts";
import {
  ARRAY,
  documentValue,
  HASH_INDEX,
  indexData,
  JSON_INDEX,
  joined,
  keyOf,
  long,
  type Piece,
  rdbOf,
  releaseField,
} from "./load/rdb-bytes.ts";
import { imageOf, StartingNode } from "./load/starting-node.ts";

setDefaultTimeout(120_000);

let root: string;
let node: StartingNode | undefined;
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "dkv-redis-8-"));
});
afterEach(async () => {
  await node?.stop();
  node = undefined;
  rmSync(root, { recursive: true });
});

const ask = ({ port }: { port: number }, ...lines: string[]) =>
  askAll(
    port,
    lines.map((line) => line.split(" ")),
  );
const commandsOf = (...lines: string[]) =>
  joined(lines.map((line) => Buffer.from(encodeRequest(line.split(" ")))));
const copyOf = (...items: Piece[]) => rdbOf("REDIS0014", releaseField("8.8.0"), items);

const WAYS = ["a start", "dkv import"];

/** Returns the warnings or the output, or why the import has stopped. */
async function importBy(way: string, aof: Buffer, ...skipped: string[]): Promise<string> {
  await node?.stop();
  if (way === "a start") {
    node = new StartingNode(
      imageOf({ "appendonly.aof": aof }),
      skipped.length > 0 ? ["--import-skip", ...skipped] : [],
    );
    return await node.start().then(
      ({ warnings }) => `done ${warnings}`,
      (error) => `stopped ${error}`,
    );
  }
  node = await new StartingNode(imageOf({})).start();
  const path = join(root, "a.aof");
  writeFileSync(path, aof);
  const options = skipped.length > 0 ? ["--skip", skipped.join()] : [];
  const { status, stdout, stderr } = await runToolHere([
    "import",
    path,
    "-p",
    `${node.port}`,
    ...options,
  ]);
  return `${status === 0 ? "done" : "stopped"} ${stdout}${stderr}`;
}

const CART = keyOf(7, "cart", documentValue(4, string("\xa1\x63tea\xd8\x48\x42\x01\xfd")));
const INDEXING = [
  "_FT._CREATEIFNX books SCHEMA title TEXT",
  "MULTI",
  "_FT._ALTERIFNX books SCHEMA ADD year NUMERIC",
  "_FT._ALIASADDIFNX old books",
  "EXEC",
  "_FT.ALIASUPDATE shelf books",
  "_FT._ALIASDELIFX old",
  "_FT._CREATEIFNX gone SCHEMA title TEXT",
  "HSET book title tides year 7",
  "_FT._DROPINDEXIFX gone _FORCEKEEPDOCS",
];

test.each(WAYS)(
  "%s takes the documents, deletions and index commands of Redis 8.8",
  async (way) => {
    const commands = commandsOf("COPY cart kept", "JSON.DEL cart $.tea", ...INDEXING);
    expect(await importBy(way, joined([copyOf(CART), commands]))).toStartWith("done");
    expect(
      await ask(
        node!,
        "JSON.GET kept",
        "EXISTS cart",
        "FT._LIST",
        "FT.SEARCH shelf tides NOCONTENT",
      ),
    ).toEqual(['{"tea":[1,-3]}', 0, ["books"], [1, "book"]]);
  },
);

test.each(WAYS)("%s takes a compressed document beyond the limit of one value", async (way) => {
  const runs = 5000;
  const lzf = joined([1, Buffer.from('"x'), new Array(runs).fill([0xe0, 255, 0]), 0, 0x22]);
  const text = [0xc3, long(lzf.length), long(3 + 264 * runs), lzf];
  expect(await importBy(way, copyOf(keyOf(7, "k", documentValue(3, text))))).toStartWith("done");
  expect(await ask(node!, "JSON.STRLEN k")).toEqual([1 + 264 * runs]);
});

test.each(WAYS)(
  "%s skips no key for the kind indexes, and counts skipped keys by type",
  async (way) => {
    const later = ["a", "b"].map((key) => keyOf(7, key, documentValue(9, string("?"))));
    const aof = joined([copyOf(later, keyOf(28, "c", ARRAY)), commandsOf(...INDEXING)]);
    expect(await importBy(way, aof, "indexes")).toMatch(/^stopped.*ReJSON-RL, version 9/s);
    expect(await importBy(way, aof, "modules", "arrays")).toContain("3 (ReJSON-RL: 2, array: 1)");
    expect(await ask(node!, "FT._LIST", "DBSIZE")).toEqual([[], 1]);
  },
);

const DOCUMENTS = [
  keyOf(4, "p:1", 1, string("title"), string("tides")),
  keyOf(
    7,
    "j:1",
    documentValue(3, string(`{"name":"ada","v":[1,0],"more":"${"x".repeat(9000)}"}`)),
  ),
];
const indexed = (hashIndex = HASH_INDEX): Piece => [
  247,
  indexData(23, JSON_INDEX, hashIndex),
  DOCUMENTS,
];
const QUERIES = ["FT.SEARCH shop tides NOCONTENT", "FT.SEARCH docs ada NOCONTENT"];
const FOUND = [
  [1, "p:1"],
  [1, "j:1"],
];

test.each(WAYS)(
  "%s creates the indexes and aliases of an RDB, or names the one that it cannot",
  async (way) => {
    expect(await importBy(way, copyOf(indexed()))).toStartWith("done");
    await until("both are indexed", async () =>
      Bun.deepEquals(await ask(node!, ...QUERIES), FOUND),
    );
    const lacking = copyOf(indexed(HASH_INDEX.replace("p:~ 0 0", "p:~ 0 1 a~")));
    expect(await importBy(way, lacking)).toMatch(
      /^stopped.*index "i": dkv lacks LANGUAGE_FIELD.*skip indexes/s,
    );
    expect(await importBy(way, lacking, "indexes")).toMatch(/^done.*docs/s);
    expect(await ask(node!, "FT._LIST", "DBSIZE")).toEqual([[], 2]);
    const heavy = copyOf(indexed(HASH_INDEX.replace("1.0", "9999999.0")));
    expect(await importBy(way, heavy)).toMatch(/^stopped.*"i".*WEIGHT/s);
    if (way === "dkv import") {
      expect(await ask(node!, "DBSIZE")).toEqual([0]);
      const dry = await runToolHere([
        "import",
        join(root, "a.aof"),
        "-p",
        `${node!.port}`,
        "--dry-run",
      ]);
      expect(`${dry.status} ${dry.stdout}`).toMatch(/^1 .*"i".*WEIGHT/s);
    }
    for (const copy of [lacking, heavy, copyOf(indexed("unknown~ layout~"))]) {
      expect(await importBy(way, copy, "modules")).toStartWith("done");
      expect(await ask(node!, "FT._LIST", "DBSIZE")).toEqual([[], 2]);
    }
  },
);

test("REPLICAOF keeps the indexes, sketches and release of its master through a restart", async () => {
  const copy = copyOf(indexed(), CART);
  const first = commandsOf(
    ...INDEXING,
    "CF.ADD cf a",
    "CMS.INITBYDIM cms 9 2",
    "TOPK.RESERVE top 2",
    "TDIGEST.CREATE td",
    "SET step 1",
  );
  const id = "a".repeat(40);
  const answerTo = (request: string) => {
    if (!request.includes("PSYNC")) return "+OK\r\n".repeat(request.match(/^\*/gm)!.length);
    if (!request.includes(id))
      return joined([Buffer.from(`+FULLRESYNC ${id} 0\r\n$${copy.length}\r\n`), copy, first]);
    const offset = request.trim().split("\r\n").at(-1);
    return joined([
      Buffer.from("+CONTINUE\r\n"),
      commandsOf(
        "CMS.INCRBY cms a 2",
        "CMS.MERGE cms 2 cms cms",
        "TOPK.ADD top a",
        "TDIGEST.ADD td 7",
      ),
      commandsOf("JSON.DEL cart $.tea", `MSET step 2 offset ${offset}`),
    ]);
  };
  using master = Bun.listen({
    hostname: "127.0.0.1",
    port: 0,
    socket: {
      data: (socket, data) => void (data.includes("ACK") || socket.write(answerTo(`${data}`))),
    },
  });
  const dkv = await ManagedDkv.start(["--replicaof", "127.0.0.1", `${master.port}`]);
  const reach = (step: string) =>
    until(`step ${step}`, async () => (await ask(dkv, "GET step"))[0] === step);
  try {
    await reach("1");
    await dkv.terminate();
    await dkv.restart();
    await reach("2");
    expect(await ask(dkv, ...QUERIES)).toEqual(FOUND);
    expect(
      await ask(dkv, "CF.COUNT cf a", "CMS.QUERY cms a", "TOPK.LIST top", "TDIGEST.MAX td"),
    ).toEqual([1, [4], ["a"], "7"]);
    expect(await ask(dkv, "EXISTS cart", "GET offset")).toEqual([0, `${first.length + 1}`]);
  } finally {
    await dkv.dispose();
  }
});
