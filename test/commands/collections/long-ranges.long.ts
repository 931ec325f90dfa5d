/** Removals of thousands of members from a sorted set. The unit pauses after every step. */
import { afterAll, beforeAll, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { HeldUnit } from "../../../src/execution/held-unit.ts";
import { Jobs } from "../../../src/store/jobs/jobs.ts";
import { Parts } from "../../../src/store/types/collections/parts.ts";
import { SortedSet } from "../../../src/store/types/collections/sorted-set.ts";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { askValue, nextValue, RawConnection } from "../../support/raw-connection.ts";

const COUNT = 10_000;
const BATCH = 500;
const node = new StartingNode(imageOf({}), ["--notify-keyspace-events", "Ez"]);
let client: RawConnection;
const ask = (line, ...more) => askValue(client, ...line.split(" "), ...more);
const member = (rank) => `m${rank}`.padEnd(rank % 499 === 0 ? 700 : 0, ".");
const ranks = (from, to) => Array.from({ length: to - from }, (_, at) => from + at);

async function fill(key, count) {
  for (let from = 0; from < count; from += BATCH)
    await ask(`ZADD ${key}`, ...ranks(from, from + BATCH).flatMap((at) => [`${at}`, member(at)]));
}

/** Makes each look at the clock take a millisecond. */
function hurry() {
  const monotonicMs = node.clock.monotonicMs.bind(node.clock);
  const pauses = spyOn(HeldUnit.prototype, "pause");
  let skippedMs = 0;
  let stepMs = 1;
  node.clock.monotonicMs = () => {
    skippedMs += stepMs;
    return monotonicMs() + skippedMs;
  };
  return {
    pauses: pauses.mock.calls,
    [Symbol.dispose]() {
      stepMs = 0;
      pauses.mockRestore();
    },
  };
}

beforeAll(async () => {
  Object.assign(node.parts.plan, { unitBytesMax: 64 << 20 });
  await node.start();
  client = await RawConnection.open(node.port);
  await fill("all", COUNT);
});
beforeEach(() => ask("COPY all z REPLACE"));
afterAll(async () => {
  client.close();
  await node.stop();
});

test.each([
  "ZREMRANGEBYSCORE z 100 (4300",
  "MULTI; SET other 1; ZREMRANGEBYRANK z 100 4299; EXEC",
  "EVAL return{redis.call('ZREMRANGEBYRANK','z',100,4299)} 0",
])("%s pauses, and has one reply and one event", async (lines) => {
  const listener = await RawConnection.open(node.port);
  await askValue(listener, "PSUBSCRIBE", "*");
  const replies = [];
  {
    using hurried = hurry();
    for (const line of lines.split("; ")) replies.push(await ask(line));
    expect(hurried.pauses.length).toBeGreaterThan(10);
  }
  expect(replies.flat().at(-1)).toBe(4200);
  expect(await ask("ZRANGE z 0 -1")).toEqual([...ranks(0, 100), ...ranks(4300, COUNT)].map(member));
  const scores = await ask("ZMSCORE z", ...[99, 100, 499, 4299, 4300].map(member));
  expect(scores).toEqual(["99", null, null, null, "4300"]);
  await ask("PUBLISH end end");
  expect([await nextValue(listener), await nextValue(listener)].map((each) => each[3])).toEqual([
    "z",
    "end",
  ]);
  listener.close();
});

test("another client sees all of a range or none of it", async () => {
  const other = await RawConnection.open(node.port);
  using _ = hurry();
  const removal = ask("ZREMRANGEBYRANK z 0 4199");
  let count = COUNT;
  while (count === COUNT) count = await askValue(other, "ZCARD", "z");
  expect([count, await removal]).toEqual([COUNT - 4200, 4200]);
  other.close();
});

test("a range goes at once if steps might repeat a long key too often for one write", async () => {
  const key = "k".repeat(5000);
  await ask("RENAME z", key);
  using removals = spyOn(SortedSet.prototype, "remove");
  expect(await ask(`ZREMRANGEBYRANK ${key} 0 4199`)).toBe(4200);
  expect(removals).toHaveBeenLastCalledWith(0, 4200);
  expect(await ask("ZCARD", key)).toBe(COUNT - 4200);
});

test.each([
  ["ZADD", "ZPOPMIN wide 4000", "ZRANGE wide 0 -1"],
  ["SADD", "SPOP wide 4000", "SMEMBERS wide"],
  ["RPUSH", "RPOP wide 10000", "LRANGE wide 0 -1"],
])(
  "after %s, %s holds a bounded number of changed pages",
  async (add, pop, read) => {
    const all = ranks(0, add === "RPUSH" ? 15_000 : 9000).map((at) => `m${at}`.padEnd(300, "."));
    for (let from = 0; from < all.length; from += 100) {
      const some = all.slice(from, from + 100);
      await ask(`${add} wide`, ...some.flatMap((each) => (add === "ZADD" ? ["0", each] : [each])));
    }
    const { change, save } = Parts.prototype;
    const changed = new Set();
    let most = 0;
    using _changes = spyOn(Parts.prototype, "change").mockImplementation(function (number, at) {
      most = Math.max(most, changed.add(number).size);
      return change.call(this, number, at);
    });
    using _saves = spyOn(Parts.prototype, "save").mockImplementation(function (version) {
      changed.clear();
      save.call(this, version);
    });
    const elements = [...(await ask(pop)), ...(await ask(read))].filter((each) => each !== "0");
    await ask("DEL wide");
    expect(most).toBeWithin(1000, 2100);
    expect(elements.sort()).toEqual(all.sort());
  },
  120_000,
);

describe("with more than 65,536 members to remove", () => {
  beforeAll(() => fill("many", 141_000), 120_000);

  test("a set is built again only if most of it goes", async () => {
    await ask("COPY many large");
    using jobs = spyOn(Jobs.prototype, "steps");
    expect(await ask("ZREMRANGEBYSCORE large -inf (70000")).toBe(70_000);
    expect(jobs).not.toHaveBeenCalled();
    expect(await ask("ZREMRANGEBYRANK large 1 -2")).toBe(70_998);
    expect(jobs).toHaveBeenCalled();
    expect(await ask("ZRANGE large 0 -1")).toEqual([70_000, 140_999].map(member));
  }, 120_000);

  test("a disk without room for a large write still lets a range go", async () => {
    // Merges stop at half of min-free-disk.
    using _ = spyOn(node.fileSystem, "freeBytes").mockReturnValue(1.9 * 2 ** 30);
    await ask("CONFIG SET min-free-disk 2gb");
    const replies = [
      await ask("ZREMRANGEBYRANK z 0 4899"),
      await ask("ZREMRANGEBYRANK many 1 70000"),
    ];
    expect(replies).toEqual([4900, 70_000]);
    expect([await ask("ZCARD z"), await ask("ZCARD many")]).toEqual([5100, 71_000]);
  }, 120_000);
});
