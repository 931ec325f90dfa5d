/** Power fails during removals that save a sorted set many times within their unit. Each is whole or absent afterwards. */
import { expect, test } from "bun:test";
import { imageOf, StartingNode } from "../migration/load/starting-node.ts";
import { CrashStates, seededRandom } from "../support/crash-states.ts";
import { askValue, RawConnection } from "../support/raw-connection.ts";

const MEMBERS = Array.from({ length: 20_000 }, (_, rank) => `m${rank}`.padEnd(50, "."));
const BATCH = 500;
const STATES = 30;
/** Each command with the first rank that remains. */
const REMOVALS = [
  ["ZREMRANGEBYSCORE z -inf (4200", 4200],
  ["ZPOPMIN z 5000", 9200],
  ["ZREMRANGEBYRANK z 0 99", 9300],
];

async function withClient(node, use) {
  Object.assign(node.parts.plan, { unitBytesMax: 64 << 20 });
  await node.start();
  const client = await RawConnection.open(node.port);
  try {
    await use((line, ...more) => askValue(client, ...line.split(" "), ...more));
  } finally {
    client.close();
    await node.stop();
  }
}

test("a sorted set recovers whole removals, the acknowledged ones among them", async () => {
  const node = new StartingNode(imageOf({}));
  const { trace } = node.fileSystem;
  const acknowledged = [];
  await withClient(node, async (ask) => {
    const words = MEMBERS.flatMap((member, rank) => [`${rank}`, member]);
    for (let at = 0; at < words.length; at += BATCH)
      await ask("ZADD z", ...words.slice(at, at + BATCH));
    for (const [line, first] of [["PING", 0], ...REMOVALS]) {
      await ask(line);
      acknowledged.push({ changes: trace.length, first });
    }
  });
  const states = new CrashStates(node.fileSystem);
  const chance = seededRandom(1);
  const stride = Math.ceil((trace.length - acknowledged[0].changes) / STATES);
  const seen = new Set();
  for (const [at, { change }] of trace.entries()) {
    states.add(change);
    const last = acknowledged.findLastIndex(({ changes }) => changes <= at + 1);
    if (last < 0 || (at + 1 - acknowledged[last].changes) % stride !== 0) continue;
    await withClient(new StartingNode(states.choose(chance).image), async (ask) => {
      const first = MEMBERS.length - (await ask("ZCARD z"));
      expect(acknowledged.slice(last, last + 2).map((each) => each.first)).toContain(first);
      expect(await ask("ZRANGE z 0 -1")).toEqual(MEMBERS.slice(first));
      const scores = MEMBERS.map((_, rank) => (rank < first ? null : `${rank}`));
      expect(await ask("ZMSCORE z", ...MEMBERS)).toEqual(scores);
      seen.add(first);
    });
  }
  expect(seen.size).toBe(acknowledged.length);
}, 240_000);
