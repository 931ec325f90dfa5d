/** Several clients send long commands at once, of which some fail. Each gets the reply that it would get alone. */
import { expect, test } from "bun:test";
import { SimRandom } from "../sim/random.ts";
import { askValue, encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { within } from "../support/server-child.ts";
import { StaticCluster } from "../support/static-cluster.ts";

const MAKES_LONG = ["DEL", ...Array.from({ length: 9000 }, (_, at) => `${at}`)];
const SPIN = "for i=1,4e6 do end";
const fill = (count: number) =>
  `for i=1,${count} do redis.call('set','k'..i,string.rep('x',30000)) end`;
const script = (body: string) => [["EVAL", `redis.call('incr','n') ${SPIN} ${body}`, "0"]];
const transaction = (count: number) => [
  ["MULTI"],
  ["INCR", "n"],
  MAKES_LONG,
  ...Array.from({ length: count }, (_, at) => ["COPY", "template", `k${at}`, "REPLACE"]),
  ["EXEC"],
];
const KINDS = [
  { requests: transaction(400), start: "-OOM", increment: 0 },
  { requests: script(fill(400)), start: "-OOM", increment: 0 },
  { requests: transaction(1), start: "*3", increment: 1 },
  { requests: script(`${fill(150)} return 1`), start: ":1", increment: 1 },
  { requests: script("error('late')"), start: "-ERR user_script:1: late", increment: 1 },
];

async function lastReply(port: number, requests: string[][]): Promise<string> {
  const connection = await RawConnection.open(port);
  try {
    connection.send(Buffer.concat(requests.map(encodeRequest)));
    for (const _ of requests.slice(1)) await connection.reply();
    return `${Buffer.from((await within(30_000, "a reply", connection.reply()))!)}`;
  } finally {
    connection.close();
  }
}

test("a long command that fails is answered beside other long ones, also through a replica", async () => {
  const cluster = await StaticCluster.start({ sets: [2], mode: "plain", unitBytesMax: 8 << 20 });
  const client = await RawConnection.open(cluster.writer(0).port);
  const random = new SimRandom(1);
  let expected = 0;
  try {
    await askValue(client, "MSET", "template", "x".repeat(30_000), "n", "0");
    for (const kind of KINDS) {
      const runs = [KINDS[0]!, kind, random.pick(KINDS)].map(async (each) => {
        const { port } = random.pick(cluster.nodesOf(0));
        expect(await lastReply(port, each.requests)).toStartWith(each.start);
        expected += each.increment;
      });
      await Promise.all(runs);
      expect(await askValue(client, "GET", "n")).toBe(`${expected}`);
    }
  } finally {
    client.close();
    await cluster.stop();
  }
}, 120_000);
