import { expect, spyOn, test } from "bun:test";
import { PUBLISHED_BYTES_MAX } from "../../../src/execution/pubsub/broker.ts";
import { MeshSender } from "../../../src/routing/pubsub/mesh-sender.ts";
import { until } from "../../cluster/transport/transport-support.ts";
import { encodeRequest, silentClient } from "../../support/raw-connection.ts";
import { slotOfKey } from "../../support/static-cluster.ts";
import { hideNode } from "./hidden-node.ts";
import { holdCommits, PubsubFixture, runAt } from "./pubsub-fixture.ts";

const lab = new PubsubFixture();
const numbers = (count: number) => Array.from({ length: count }, (_, index) => index);

test("a message reaches each subscription of every node once, and in order", async () => {
  const subscribers = await Promise.all(
    lab.cluster.members.map((node) => lab.connect(node, "SUBSCRIBE news", "PSUBSCRIBE n*")),
  );
  const publisher = await lab.connect(lab.replica);
  const payloads = numbers(300).map((n) => `${n}`.padEnd(n % 100 === 50 ? 100_000 : 0, "x"));
  expect(await publisher.ask(...payloads.map((each) => `PUBLISH news ${each}`))).toBe("2");
  const expected = payloads.flatMap((each) => [`message news ${each}`, `pmessage n* news ${each}`]);
  for (const subscriber of subscribers) expect(await subscriber.pushes(600)).toEqual(expected);
});

test("SUBSCRIBE is confirmed only when the other nodes know of it", async () => {
  const subscriber = await lab.connect(lab.writer);
  const { peers } = lab.other.server.context.broker;
  for (const n of numbers(20)) {
    await subscriber.drain(`SUBSCRIBE c${n}`);
    expect(lab.writer.server.context.broker.peers!.areInformed).toBe(true);
    peers!.publish({
      kind: "channel",
      channel: `c${n}`,
      bytes: Buffer.from("m"),
      start: 0,
      end: 1,
    });
    expect(await subscriber.pushes(1)).toEqual([`message c${n} m`]);
  }
});

test("a silent node delays SUBSCRIBE for a limited time", async () => {
  const link = lab.links.transportOf(lab.writer.id).link(lab.other.id, "forward")!;
  link.send = () => true;
  lab.cluster.clock.speed = 50;
  const subscriber = await lab.connect(lab.writer);
  expect(await subscriber.drain("SUBSCRIBE c")).toEqual(["subscribe c 1"]);
});

test("the messages of a turn travel together, and only to nodes with subscribers", async () => {
  const subscriber = await lab.connect(lab.other, "SUBSCRIBE old", "UNSUBSCRIBE", "SUBSCRIBE c");
  const publisher = await lab.connect(lab.writer);
  using flushes = spyOn(MeshSender.prototype, "flush");
  await publisher.ask("PUBLISH old m", "SPUBLISH c m");
  await publisher.ask("MULTI", ...numbers(100).map((n) => `PUBLISH c ${n}`), "EXEC");
  await subscriber.pushes(100);
  expect(flushes).toHaveBeenCalledTimes(1);
});

test("subscriptions outlive a link, and a node is told of them once the topology has it", async () => {
  const subscriber = await lab.connect(lab.writer, "SUBSCRIBE c");
  const hidden = hideNode(lab.other.id);
  await lab.relink(lab.other);
  await subscriber.drain("SUBSCRIBE d");
  expect(lab.links.transportOf(lab.writer.id).link(lab.other.id, "forward")!.sentCount).toBe(0);
  hidden.mockRestore();
  lab.cluster.tellAll();
  await subscriber.drain("SUBSCRIBE d");
  await (await lab.connect(lab.other)).ask("PUBLISH c m");
  expect(await subscriber.pushes(1)).toEqual(["message c m"]);
});

test("a message waits for its client's earlier write, and holds up no other publisher", async () => {
  const subscriber = await lab.connect(lab.other, "SUBSCRIBE c");
  const [first, second] = [await lab.connect(lab.writer), await lab.connect(lab.writer)];
  const commit = holdCommits(lab.writer);
  await runAt(lab.writer, first, `SET ${lab.here} v`, "PUBLISH c 1");
  await runAt(lab.writer, first, "PUBLISH c 2");
  await second.ask("PUBLISH c free");
  commit();
  expect(await subscriber.pushes(3)).toEqual(["message c free", "message c 1", "message c 2"]);
});

test("a message waits for its client's forwarded write", async () => {
  const subscriber = await lab.connect(lab.writer, "SUBSCRIBE c");
  const commit = holdCommits(lab.other);
  (await lab.connect(lab.writer)).send(`SET ${lab.there} v`, "PUBLISH c m");
  await until("the write", () => lab.other.store.keyspace.approximateSize === 1);
  expect(await subscriber.drain()).toEqual([]);
  commit();
  expect(await subscriber.pushes(1)).toEqual(["message c m"]);
});

test("a message is dropped if its node steps down before the write is committed", async () => {
  const { writer } = lab;
  const subscriber = await lab.connect(writer, "SUBSCRIBE c");
  const publisher = await lab.connect(writer);
  const commit = holdCommits(writer);
  await runAt(writer, publisher, `SET ${lab.here} v`, "PUBLISH c lost");
  await writer.server.suspend();
  writer.config.set([["cluster-quorum-timeout", "100"]]);
  writer.server.resume(writer.store);
  commit();
  expect(await publisher.reply()).toStartWith("-UNKNOWN");
  writer.config.set([["cluster-quorum-timeout", "5000"]]);
  expect(await subscriber.drain()).toEqual([]);
  expect(writer.server.context.broker.droppedMessages).toBe(1);
});

test("a transaction that runs again publishes and subscribes once", async () => {
  const subscriber = await lab.connect(lab.writer, "SUBSCRIBE c");
  const client = await lab.connect(lab.writer);
  using aborts = spyOn(lab.writer.store, "abortUnit");
  const write = `SET ${lab.here} ${"x".repeat(2 << 20)}`;
  const reply = await client.ask(
    "MULTI",
    "PUBLISH c m",
    "SUBSCRIBE a",
    "SUBSCRIBE b",
    write,
    "EXEC",
  );
  expect(aborts).toHaveBeenCalled();
  expect(reply).toBe("1 subscribe a 1 subscribe b 2 OK");
  expect(await subscriber.drain()).toEqual(["message c m"]);
});

test("a forwarded transaction that publishes is not repeated after its reply was lost", async () => {
  const subscriber = await lab.connect(lab.other, "SUBSCRIBE c");
  const client = await lab.connect(lab.writer);
  lab.links.modes.set(lab.other.id, "lose-reply");
  expect(await client.ask("MULTI", `GET ${lab.there}`, "PUBLISH c m", "EXEC")).toStartWith(
    "-UNKNOWN",
  );
  expect(await subscriber.drain()).toEqual(["message c m"]);
});

test("a shard channel works through any node, also after its slot has moved", async () => {
  const subscriber = await lab.connect(lab.writer, `SSUBSCRIBE ${lab.here}`);
  lab.cluster.move([slotOfKey(lab.here)], 1);
  await (await lab.connect(lab.replica)).ask(`SPUBLISH ${lab.here} m`);
  expect(await subscriber.pushes(1)).toEqual([`smessage ${lab.here} m`]);
});

test("with cluster-redirect moved, a shard channel belongs to the replica set of its slot", async () => {
  const { here, there, replica } = lab;
  replica.config.set([["cluster-redirect", "moved"]]);
  const subscriber = await lab.connect(replica, `SSUBSCRIBE ${here}`);
  expect(await subscriber.ask(`SSUBSCRIBE ${there}`)).toStartWith("-MOVED");
  expect(await subscriber.ask(`SPUBLISH ${there} m`)).toStartWith("-MOVED");
  expect(await subscriber.ask(`SSUBSCRIBE ${here} ${there}`)).toStartWith("-CROSSSLOT");
  lab.cluster.move([slotOfKey(here)], 1);
  expect(await subscriber.drain()).toEqual([`sunsubscribe ${here} 0`]);
});

test("a subscriber that does not read is ended by its limit, while others get every message", async () => {
  const { broker, statistics } = lab.writer.server.context;
  lab.writer.config.set([["client-output-buffer-limit", "pubsub 1mb 0 0"]]);
  const silent = await silentClient(lab.writer.port, encodeRequest(["SUBSCRIBE", "c"]));
  await until("the subscription", () => !broker.topics.isEmpty);
  const reader = await lab.connect(lab.writer, "SUBSCRIBE c");
  const publisher = await lab.connect(lab.writer);
  const request = `PUBLISH c ${"x".repeat(30_000)}`;
  for (let n = 0; n < 3000 && (await publisher.ask(request)) === "2"; n++) await reader.pushes(1);
  expect(statistics.outputBufferDisconnections).toBe(1);
  expect(await reader.pushes(1)).toHaveLength(1);
  silent.terminate();
});

test("a link that takes nothing holds publishers up for a limited time, and then loses messages", async () => {
  using adds = spyOn(MeshSender.prototype, "add");
  await lab.connect(lab.other, "SUBSCRIBE c");
  const senders = adds.mock.contexts as MeshSender[];
  for (const { link } of senders) link.send = () => false;
  lab.cluster.clock.speed = 50;
  const publisher = await lab.connect(lab.writer);
  await publisher.ask("PUBLISH c kept");
  await publisher.ask("PING");
  await publisher.ask("PUBLISH c lost");
  expect(lab.writer.server.context.broker.droppedMessages).toBe(1);
});

test("PUBLISH refuses a message or a name that is too long", async () => {
  const client = await lab.connect(lab.writer);
  expect(await client.ask(`PUBLISH ${"c".repeat(2 << 20)} m`)).toStartWith("-ERR the name of");
  const payload = "x".repeat(PUBLISHED_BYTES_MAX + 1);
  expect(await client.ask(`PUBLISH c ${payload}`)).toContain("publishes at most");
});

test("a message that matches thousands of patterns ends their subscriber before all copies are made", async () => {
  lab.writer.config.set([["client-output-buffer-limit", "pubsub 1mb 0 0"]]);
  const patterns = numbers(3000).map((n) => `[c${n}]`);
  await lab.connect(lab.writer, `PSUBSCRIBE ${patterns.join(" ")}`);
  const count = await (await lab.connect(lab.writer)).ask(`PUBLISH c ${"x".repeat(30_000)}`);
  expect(Number(count)).toBeLessThan(patterns.length);
  expect(lab.writer.server.context.statistics.outputBufferDisconnections).toBe(1);
});

test("a client subscribes to 10,000 channels, which all end with its connection", async () => {
  const subscriber = await lab.connect(lab.writer, `SUBSCRIBE ${numbers(10_000).join(" ")}`);
  await (await lab.connect(lab.other)).ask("PUBLISH 9999 m");
  expect(await subscriber.pushes(1)).toEqual(["message 9999 m"]);
  subscriber.connection.close();
  await until("the end", () => !lab.other.server.context.keyEvents.peers!.hasListeners);
});

test("PUBSUB shows the subscriptions of all nodes, except to a cluster client", async () => {
  for (const node of [lab.writer, lab.other, lab.other]) await lab.connect(node, "SUBSCRIBE c");
  await lab.connect(lab.other, "SUBSCRIBE c d", "UNSUBSCRIBE c", "PSUBSCRIBE *");
  const client = await lab.connect(lab.writer);
  expect(await client.ask("PUBSUB NUMSUB c d")).toBe("c 3 d 1");
  expect(await client.ask("PUBSUB CHANNELS")).toBe("c d");
  expect(await client.ask("PUBSUB NUMPAT")).toBe("1");
  expect(await client.ask("CLUSTER SLOTS", "PUBSUB NUMSUB c d")).toBe("c 1 d 0");
});

test("a link to another node is awaited while a client listens, or a command is under way", async () => {
  const transport = lab.links.transportOf(lab.writer.id);
  const link = transport.link(lab.other.id, "forward")!;
  const isAwaited = () => transport.handlersOf("forward").isAwaited!(link);
  const client = await lab.connect(lab.writer);
  const seen = [isAwaited()];
  for (const requests of [["SUBSCRIBE a"], ["UNSUBSCRIBE"]]) {
    await client.drain(...requests);
    seen.push(isAwaited());
  }
  for (const request of ["CLIENT TRACKING on", "CLIENT TRACKING off"]) {
    await client.ask(request);
    seen.push(isAwaited());
  }
  expect(seen).toEqual([false, true, false, true, false]);
  const commit = holdCommits(lab.other);
  await runAt(lab.other, client, `SET ${lab.there} v`);
  expect(isAwaited()).toBe(true);
  commit();
  expect([await client.reply(), isAwaited()]).toEqual(["OK", false]);
});
