/** A writer that takes no writes, since its disk is nearly full, beside replicas that have room. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { DkvCluster, until } from "../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: a writer with a full disk: ${MISSING}`);

/** More than any disk has. */
const NEVER_ENOUGH = ["CONFIG", "SET", "min-free-disk", "1000000gb"];

setDefaultTimeout(300_000);

describe.skipIf(MISSING !== "")("a cluster of one set with three nodes", () => {
  let cluster: DkvCluster;

  beforeAll(async () => {
    cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2 });
  });

  afterAll(async () => {
    await cluster?.stop();
  });

  test("the replica that has room becomes the writer, and nobody while none has", async () => {
    const writer = await cluster.writerOf("key");
    const [full, other] = cluster.nodes.filter((node) => node !== writer);
    expect(await full!.ask(...NEVER_ENOUGH)).toBe("OK");
    expect(await writer.ask(...NEVER_ENOUGH)).toBe("OK");
    await until(
      "the other one is the writer",
      async () => (await cluster.writerOf("key")) === other,
    );
    await until("it takes writes", async () => (await other!.ask("SET", "key", "1")) === "OK");

    expect(await other!.ask(...NEVER_ENOUGH)).toBe("OK");
    await until("writes are refused", async () =>
      `${await other!.ask("SET", "key", "2")}`.startsWith("-MISCONF"),
    );
    await Bun.sleep(6000);
    expect(await cluster.writerOf("key")).toBe(other!);
    expect(`${await other!.ask("SET", "key", "3")}`).toStartWith("-MISCONF");
  });
});
