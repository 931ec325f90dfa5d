/** Long scripts in real processes: replication, a handover, eviction and SHUTDOWN beside a held unit. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { PlainCluster } from "../../support/plain-cluster.ts";
import {
  askText,
  askValue,
  encodeRequest,
  nextValue,
  RawConnection,
} from "../../support/raw-connection.ts";

/** A script waits here until the channel `go` has a subscriber. */
const WAIT = "repeat until redis.call('pubsub','numsub','go')[2]>0";
const SOON_BUSY = ["--busy-reply-threshold", "100"];

const untilBusy = (port: number) =>
  until("BUSY", async () => `${await askAll(port, [["PING"]])}`.startsWith("-BUSY"));

describe("in a plain cluster", () => {
  let cluster: PlainCluster;
  beforeAll(async () => {
    cluster = await PlainCluster.start(SOON_BUSY);
  });
  afterAll(() => cluster.stop());

  test("held replicas acknowledge writes, and show them after their scripts", async () => {
    const [writer, ...replicas] = cluster.nodes;
    const script = `local before=redis.call('get',KEYS[1]) while before==redis.call('get',KEYS[1]) do end`;
    const readers = await Promise.all(replicas.map(({ port }) => RawConnection.open(port)));
    for (const reader of readers) await askValue(reader, "READONLY");
    // A read that is not confirmed in time would go to the writer.
    for (const reader of readers)
      expect(await askValue(reader, "CLIENT", "READS", "STALE")).toBe("OK");
    const replies = readers.map((reader) => askText(reader, "EVAL_RO", script, "1", "seen"));
    for (const { port } of replicas) await untilBusy(port);
    expect(await writer!.ask("SET", "seen", "1")).toBe("OK");
    // The next heartbeat has the commit.
    await Bun.sleep(300);
    for (const [at, replica] of replicas.entries()) {
      expect(await replica.ask("SCRIPT", "KILL")).toBe("OK");
      expect(await replies[at]).toContain("Script killed");
      await until("the write", async () => (await askValue(readers[at]!, "GET", "seen")) === "1");
      readers[at]!.close();
    }
  });

  test("other nodes know that a writer serves, while its clients get BUSY", async () => {
    const { writer, replica } = cluster;
    const reply = writer.ask("EVAL", "while true do end", "0");
    await untilBusy(writer.port);
    // They ask every second.
    await Bun.sleep(1300);
    const info = await replica.askMap("INFO");
    await writer.ask("SCRIPT", "KILL");
    expect(await reply).toContain("Script killed");
    expect(info).toContain("cluster_state:ok");
  });

  test("a node's probes pass its question that waits for a script", async () => {
    const [writer, ...replicas] = cluster.nodes;
    const probes = async () =>
      Number(/cmdstat_role:calls=(\d+)/.exec(`${await writer!.ask("INFO", "commandstats")}`)![1]);
    await writer!.ask("CONFIG", "SET", "busy-reply-threshold", "0");
    const caller = await RawConnection.open(writer!.port);
    // The answer to PING leaves when the script has begun.
    caller.send(Buffer.concat([["PING"], ["EVAL", "while true do end", "0"]].map(encodeRequest)));
    expect(await nextValue(caller)).toBe("PONG");
    // Each replica passes this on to the writer, and waits 2 s for it.
    const pauses = replicas.map((replica) => replica.ask("CLIENT", "PAUSE", "1"));
    await Bun.sleep(200);
    const before = await probes();
    await Promise.all(pauses);
    const after = await probes();
    await writer!.pipeline([
      ["SCRIPT", "KILL"],
      ["CONFIG", "SET", "busy-reply-threshold", "100"],
    ]);
    expect(await nextValue(caller)).toContain("Script killed");
    caller.close();
    expect(after).toBeGreaterThan(before);
  });

  test("a handover takes a script back, and the next writer runs it once", async () => {
    const { writer, replica } = cluster;
    const script = `local n=redis.call('incr',KEYS[1]) ${WAIT} return n`;
    const subscriber = await RawConnection.open(replica.port);
    const reply = writer.ask("EVAL", script, "1", "n");
    await untilBusy(writer.port);
    await replica.ask("CONFIG", "SET", "busy-reply-threshold", "0");
    expect(await replica.ask("CLUSTER", "FAILOVER")).toBe("OK");
    await until("the handover", async () => `${await replica.ask("ROLE")}`.startsWith("master"));
    await askValue(subscriber, "SUBSCRIBE", "go");
    expect(await reply).toBe(1);
    expect(await writer.ask("GET", "n")).toBe("1");
    subscriber.close();
  });
});

test("a full cache evicts again after a script, and SHUTDOWN kills one", async () => {
  const server = await ManagedDkv.start([
    ...["--maxmemory", "256mb", "--appendfsync", "no", "--engine-segment-bytes", "1mb"],
    ...["--max-data", "16mb", "--maxmemory-policy", "allkeys-lru"],
  ]);
  try {
    const [writing, scripting] = [
      await RawConnection.open(server.port),
      await RawConnection.open(server.port),
    ];
    let isFilling = true;
    const fill = async (): Promise<void> => {
      for (let at = 0; at < 400; at++) {
        const value = Buffer.from(crypto.getRandomValues(new Uint8Array(60_000))).toString(
          "latin1",
        );
        expect(await askValue(writing, "SET", `key:${at}`, value)).toBe("OK");
      }
    };
    const filled = fill().finally(() => {
      isFilling = false;
    });
    const slow = "redis.call('set','mine',1) for i=1,6e6 do end return redis.call('get','mine')";
    while (isFilling) {
      expect(await askValue(scripting, "EVAL", slow, "0")).toBe("1");
      await Bun.sleep(400);
    }
    await filled;
    await until("eviction", async () => !/evicted_keys:0/.test(await askText(writing, "INFO")));

    await askValue(writing, "CONFIG", "SET", "busy-reply-threshold", "1", "max-data", "1gb");
    const reply = askText(scripting, "EVAL", "redis.call('set','late',1) while true do end", "0");
    await untilBusy(server.port);
    await askAll(server.port, [["SHUTDOWN", "NOSAVE"]]);
    expect(await reply).toContain("Script killed");
    await server.kill();
    await server.restart();
    expect(await askAll(server.port, [["EXISTS", "late"]])).toEqual([0]);
  } finally {
    await server.dispose();
  }
});
