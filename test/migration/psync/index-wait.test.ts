/** A full copy has arrived only when its search indexes are complete. Debian's Redis has none, so the master is scripted. */
import { afterAll, expect, test } from "bun:test";
import { INDEXES_FIELD } from "../../../src/rdb/search-indexes.ts";
import { string } from "../../commands/dump/old-encodings.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { RunningImport } from "../../support/running-import.ts";
import { StaticCluster } from "../../support/static-cluster.ts";
import { joined, keyOf, listpack, rdbOf } from "../load/rdb-bytes.ts";

const COUNT = 6000;
const HASH_LISTPACK = 16;
const AUX = 250;
const QUERY = ["FT.SEARCH", "i", "word", "LIMIT", "0", "0"];
const INFO = "redis_version:8.8.0\r\nrole:master\r\nmaster_repl_offset:0\r\n";
const copy = rdbOf(
  "REDIS0010",
  Array.from({ length: COUNT }, (_, at) => keyOf(HASH_LISTPACK, `d:${at}`, listpack("t", "word"))),
  [AUX, string(INDEXES_FIELD), string('[{"name":"i","words":["SCHEMA","t","TEXT"],"aliases":[]}]')],
);

function answerTo(request: string): Buffer | string {
  if (request.includes("ACK")) return "";
  if (request.includes("CLUSTER")) return "-ERR This instance has cluster support disabled\r\n";
  if (request.includes("INFO")) return `$${INFO.length}\r\n${INFO}\r\n`;
  if (!request.includes("PSYNC")) return "+OK\r\n".repeat(request.match(/^\*/gm)!.length);
  return joined([Buffer.from(`+FULLRESYNC ${"a".repeat(40)} 0\r\n$${copy.length}\r\n`), copy]);
}

const master = Bun.listen({
  hostname: "127.0.0.1",
  port: 0,
  socket: { data: (socket, data) => void socket.write(answerTo(`${data}`)) },
});
afterAll(() => master.stop(true));

test("REPLICAOF answers no query before the indexes of its copy are complete", async () => {
  const dkv = await ManagedDkv.start([]);
  try {
    await askAll(dkv.port, [["REPLICAOF", "127.0.0.1", `${master.port}`]]);
    let reply: unknown;
    await until("a query is answered", async () => {
      [reply] = await askAll(dkv.port, [QUERY]);
      return Array.isArray(reply);
    });
    expect(reply).toEqual([COUNT]);
  } finally {
    await dkv.dispose();
  }
});

test("import --follow has caught up only when the indexes of its copy are complete", async () => {
  const cluster = await StaticCluster.start({ sets: [1], mode: "plain" });
  try {
    const { port } = cluster.writer(0);
    const tool = new RunningImport(`redis://127.0.0.1:${master.port}`, "-p", port, "--follow");
    await tool.says("has caught up");
    expect(await askAll(port, [QUERY])).toEqual([[COUNT]]);
    expect(await tool.result("SIGINT")).toStartWith("0: ");
  } finally {
    await cluster.stop();
  }
});
