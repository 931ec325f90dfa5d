import { expect, spyOn, test } from "bun:test";
import { EVENT_RULES } from "../../../src/execution/pubsub/event-rules.ts";
import { COMMANDS, FLAG_WRITE } from "../../../src/execution/table/command-table.ts";
import { askText } from "../../support/raw-connection.ts";
import type { ClusterMember } from "../../support/static-cluster.ts";
import { holdCommits, PubsubFixture, runAt } from "./pubsub-fixture.ts";

const lab = new PubsubFixture();
const event = (name: string, key: string) => `pmessage * __keyevent@0__:${name} ${key}`;

function listen(node: ClusterMember, classes = "EA") {
  node.config.set([["notify-keyspace-events", classes]]);
  return lab.connect(node, "PSUBSCRIBE *");
}

test("EVENT_RULES has a rule for each command that writes keys, and no other", () => {
  const writes = COMMANDS.filter((spec) => spec.has(FLAG_WRITE) && spec.hasKeys);
  expect([...EVENT_RULES.keys()].sort()).toEqual(writes.map(({ name }) => name).sort());
});

test("an event leaves when its frame is committed, and once though its unit has run twice", async () => {
  const { writer, here } = lab;
  const subscriber = await listen(writer);
  const client = await lab.connect(writer);
  const commit = holdCommits(writer);
  using aborts = spyOn(writer.store, "abortUnit");
  await runAt(
    writer,
    client,
    "MULTI",
    `INCR ${here}`,
    `SET ${here} ${"x".repeat(2 << 20)}`,
    "EXEC",
  );
  expect(aborts).toHaveBeenCalled();
  expect(await subscriber.drain()).toEqual([]);
  commit();
  expect(await subscriber.pushes(2)).toEqual([event("incrby", here), event("set", here)]);
  expect(await subscriber.drain()).toEqual([]);
});

test("a waiting client's pop is announced after the push that serves it", async () => {
  const subscriber = await listen(lab.writer);
  const consumer = await lab.connect(lab.writer);
  consumer.send("PING", `BLPOP ${lab.here} 0`);
  await consumer.reply();
  await (await lab.connect(lab.writer)).ask(`RPUSH ${lab.here} job`);
  expect(await subscriber.pushes(3)).toEqual(
    ["rpush", "lpop", "del"].map((name) => event(name, lab.here)),
  );
});

test("an expired key is announced at another node, and invalidated, though no client reads it", async () => {
  const subscriber = await listen(lab.writer, "Ex");
  await subscriber.ask("CLIENT TRACKING on BCAST");
  await (await lab.connect(lab.other)).ask(`SET ${lab.there} v PX 1`);
  const invalidation = `invalidate ${lab.there}`;
  expect(await subscriber.pushes(3)).toEqual([
    invalidation,
    event("expired", lab.there),
    invalidation,
  ]);
});

test("the setting of a subscriber's node decides which events it gets", async () => {
  const strings = await listen(lab.writer, "E$");
  const generic = await listen(lab.replica, "Eg");
  const nothing = await listen(lab.other, "");
  await nothing.ask(`SET ${lab.there} v`, `DEL ${lab.there}`, "PUBLISH end m");
  const end = "pmessage * end m";
  expect(await strings.pushes(2)).toEqual([event("set", lab.there), end]);
  expect(await generic.pushes(2)).toEqual([event("del", lab.there), end]);
  expect(await nothing.pushes(1)).toEqual([end]);
});

test("a cluster client gets the events of its node's replica set only", async () => {
  lab.replica.config.set([["cluster-redirect", "moved"]]);
  const subscriber = await listen(lab.replica);
  await (await lab.connect(lab.other)).ask(`SET ${lab.there} v`, "PUBLISH end m");
  expect(await subscriber.pushes(1)).toEqual(["pmessage * end m"]);
  await (await lab.connect(lab.writer)).ask(`SET ${lab.here} v`);
  expect(await subscriber.pushes(1)).toEqual([event("set", lab.here)]);
});

test("an expired key that SET overwrites is announced", async () => {
  const subscriber = await listen(lab.writer, "Ex");
  await subscriber.ask("MULTI", `SET ${lab.here} old PXAT 1`, `SET ${lab.here} new`, "EXEC");
  expect(await subscriber.drain()).toEqual([event("expired", lab.here)]);
});

test("an expired field is announced, and the deletion of its hash if it was the last one", async () => {
  const subscriber = await listen(lab.writer);
  await subscriber.ask(`HSETEX ${lab.here} PX 1 FIELDS 1 f v`);
  const names = ["hset", "hexpire", "hexpired", "del"];
  expect(await subscriber.pushes(4)).toEqual(names.map((name) => event(name, lab.here)));
});

test("a script that runs in slices announces, publishes and tracks once", async () => {
  const { writer, here } = lab;
  const subscriber = await listen(writer);
  const client = await lab.connect(writer);
  await client.ask("CLIENT TRACKING on");
  using aborts = spyOn(writer.store, "abortUnit");
  const calls =
    "redis.call('incr',KEYS[1]);redis.call('get',KEYS[1]);redis.call('publish','c','m')";
  const script = `${calls};for i=1,2e7 do end`;
  await askText(client.connection, "EVAL", script, "1", here);
  expect(aborts).toHaveBeenCalled();
  expect(await subscriber.drain()).toEqual([event("incrby", here), "pmessage * c m"]);
  await subscriber.ask(`DEL ${here}`);
  expect(await client.drain()).toEqual([`invalidate ${here}`]);
});
