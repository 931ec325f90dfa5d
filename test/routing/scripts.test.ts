/** Scripts and functions in a cluster of two replica sets. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { until } from "../support/dkv-cluster.ts";
import { askText, askValue, type RawConnection } from "../support/raw-connection.ts";
import { slotOfKey } from "../support/static-cluster.ts";
import { RoutingFixture } from "./routing-fixture.ts";

const INCREMENT = "return redis.call('incr',KEYS[1])";
const library = (name: string, result: number) =>
  `#!lua name=${name}\nredis.register_function('${name}', function() return ${result} end)`;

let fixture: RoutingFixture;
let client: RawConnection;
const ask = (...words: string[]) => askText(client, ...words);

beforeAll(async () => {
  fixture = await RoutingFixture.of("memory", [1, 2]);
});
beforeEach(async () => {
  fixture.renew();
  fixture.redirect("forward");
  client = await fixture.connect();
});
afterAll(() => fixture.cluster.stop());

test("a script runs at the owner of its keys, and may build keys of that node's slots", async () => {
  const { here, there, cluster } = fixture;
  const script = "redis.call('get',KEYS[1]) return redis.call('incr',ARGV[1])";
  const neighbour = cluster.keyOf(1, 1);
  expect(await ask("EVAL", script, "1", there, neighbour)).toBe(":1");
  expect(await ask("EVAL", script, "1", there, here)).toStartWith(
    "-ERR Script attempted to access a non local key in a cluster node",
  );
  expect(await ask("EVAL", `#!lua\n${script}`, "1", there, neighbour)).toContain(
    "keys that do not hash to the same slot",
  );
  expect(
    await ask("EVAL", `#!lua flags=allow-cross-slot-keys\n${script}`, "1", there, neighbour),
  ).toBe(":2");
  expect(await ask("EVAL", "#!lua flags=no-cluster\n", "0")).toContain(
    "Can not run script on cluster",
  );
  expect(await ask("EVAL", script, "2", here, there)).toStartWith("-CROSSSLOT");
  expect(await ask("ZUNION", "2", here, there)).toStartWith("-CROSSSLOT");
  fixture.redirect("moved");
  expect(await ask("EVAL", script, "1", there)).toBe(fixture.movedTo(there).trim());
});

test("a script that builds a key of a moving slot is taken back", async () => {
  const { here, cluster } = fixture;
  const moving = cluster.keyOf(0, 1);
  cluster.heldSlots.add(slotOfKey(moving));
  const reply = await ask(
    "EVAL",
    "redis.call('incr',KEYS[1]) redis.pcall('incr',ARGV[1])",
    "1",
    here,
    moving,
  );
  cluster.heldSlots.clear();
  expect(reply).toStartWith("-TRYAGAIN");
  expect(await ask("EXISTS", here)).toBe(":0");
});

test("a forwarded EVALSHA brings its text to the owner, to the next writer, and within a transaction", async () => {
  const { there, cluster } = fixture;
  const call = ["EVALSHA", `${await askValue(client, "SCRIPT", "LOAD", INCREMENT)}`, "1", there];
  const owner = await fixture.connect(1);
  expect(await ask(...call)).toBe(":1");
  await askText(owner, "SCRIPT", "FLUSH");
  expect(await ask(...call)).toStartWith("-NOSCRIPT");
  expect(await ask(...call)).toBe(":2");
  await askText(owner, "SCRIPT", "FLUSH");
  await ask("MULTI");
  await ask(...call);
  expect(await askValue(client, "EXEC")).toEqual([3]);
  // The nodes of this cluster share no data.
  cluster.elect(1, 1);
  expect(await ask(...call)).toBe(":1");
  cluster.elect(1, 0);
});

test("a forwarded script whose reply is lost does not run again", async () => {
  const { there, cluster } = fixture;
  cluster.links.modes.set(cluster.writer(1).id, "lose-reply");
  expect(await ask("EVAL", INCREMENT, "1", there)).toStartWith("-UNKNOWN");
  expect(await askValue(await fixture.connect(1), "GET", there)).toBe("1");
});

test("a forwarded script that answers MOVED by itself runs once", async () => {
  const script = "redis.call('incr',KEYS[1]) return {err='MOVED 1 :0'}";
  expect(await ask("EVAL", script, "1", fixture.there)).toBe("-ERR MOVED 1 :0");
  expect(await askValue(client, "GET", fixture.there)).toBe("1");
});

describe("a library", () => {
  test("is in every set when FUNCTION LOAD answers, and a client may load and delete it at each writer", async () => {
    const other = await fixture.connect(1);
    expect(await askValue(client, "FUNCTION", "LOAD", library("a", 1))).toBe("a");
    expect(await askText(other, "FCALL", "a", "0")).toBe(":1");
    expect(await askValue(other, "FUNCTION", "LOAD", library("a", 1))).toBe("a");
    expect(await askText(other, "FUNCTION", "LOAD", library("a", 2))).toContain("already exists");
    await askText(other, "FUNCTION", "LOAD", "REPLACE", library("a", 2));
    expect(await ask("FCALL", "a", "0")).toBe(":2");
    for (const each of [client, other])
      expect(await askText(each, "FUNCTION", "DELETE", "a")).toBe("+OK");
    expect(await ask("FCALL", "a", "1", fixture.there)).toBe("-ERR Function not found");
  });

  test("reaches a set that had no writer, which does not bring back a flushed one", async () => {
    await ask("FUNCTION", "LOAD", library("old", 1));
    fixture.cluster.elect(1, -1);
    await ask("FUNCTION", "FLUSH");
    await ask("FUNCTION", "LOAD", library("new", 2));
    fixture.cluster.elect(1, 0);
    await until(
      "the set has it",
      async () => (await ask("FCALL", "new", "1", fixture.there)) === ":2",
    );
    for (const key of [fixture.here, fixture.there])
      expect(await ask("FCALL", "old", "1", key)).toBe("-ERR Function not found");
  });

  test("is refused from a client that speaks as a node", async () => {
    expect(await ask("CLUSTER", "FUNCTIONS", "[]")).toContain("only nodes");
  });
});
