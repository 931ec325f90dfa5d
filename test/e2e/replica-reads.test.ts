/** A replica of a real plain cluster answers reads itself, and shows all that the writer has answered. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { field, range } from "../support/cluster-view.ts";
import { until } from "../support/dkv-cluster.ts";
import { PlainCluster } from "../support/plain-cluster.ts";
import { askValue, RawConnection, type ReplyValue } from "../support/raw-connection.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: clusters with a real ZooKeeper: ${MISSING}`);

setDefaultTimeout(120_000);

describe.skipIf(MISSING !== "")("a replica of a plain cluster", () => {
  let cluster: PlainCluster;
  let writer: RawConnection;
  let replica: RawConnection;
  const count = async (name: string) =>
    Number(await field(cluster.replica, "stats", `replica_reads_${name}`));

  beforeAll(async () => {
    cluster = await PlainCluster.start();
    writer = await RawConnection.open(cluster.writer.port);
    replica = await RawConnection.open(cluster.replica.port);
  });
  afterAll(() => cluster?.stop());

  test.each(["lease", "quorum"])("shows each answered write, with read-mode %s", async (mode) => {
    await askValue(writer, "CONFIG", "SET", "read-mode", mode);
    const before = await count("confirmed");
    // A replica that is 50 ms behind forwards all reads until it has caught up.
    await until("the replica has answered reads itself", async () => {
      for (const round of range(200)) {
        await askValue(writer, "SET", "key", `${mode} ${round}`);
        expect(await askValue(replica, "GET", "key")).toBe(`${mode} ${round}`);
      }
      return (await count("confirmed")) - before > 100;
    });
    await askValue(writer, "CONFIG", "SET", "read-mode", "lease");
  });

  test("counts a time to live by the writer's clock while nothing is written", async () => {
    await askValue(writer, "SET", "lasting", "v", "EX", "100");
    await Bun.sleep(50);
    const atWriter = (await askValue(writer, "PTTL", "lasting")) as number;
    expect(await askValue(replica, "PTTL", "lasting")).toBeLessThanOrEqual(atWriter);
  });

  test("forwards a job whose input keeps changing, since only the writer can hold that", async () => {
    for (const part of range(20))
      await askValue(writer, "SADD", "busy", ...range(10_000).map((each) => `${part} ${each}`));
    // A replica that is still applying these would forward each read without a question.
    expect(await askValue(writer, "WAIT", "2", "0")).toBe(2);
    let isWriting = true;
    const writing = (async () => {
      for (let round = 0; isWriting; round++)
        await askValue(writer, round % 2 === 0 ? "SADD" : "SREM", "busy", "one more");
    })();
    // Both reads share one question. So the job was confirmed if EXISTS was.
    const reads = [
      ["EXISTS", "busy"],
      ["SINTERCARD", "2", "busy", "busy"],
    ];
    let isForwarded = false;
    for (let left = 100; left > 0 && !isForwarded; left--) {
      const [confirmed, forwarded] = [await count("confirmed"), await count("forwarded")];
      expect((await cluster.replica.pipeline(reads))[1]).toBeOneOf([200_000, 200_001]);
      isForwarded =
        (await count("confirmed")) > confirmed && (await count("forwarded")) > forwarded;
    }
    isWriting = false;
    await writing;
    await askValue(writer, "DEL", "busy");
    expect(isForwarded).toBe(true);
  });

  const LONG_SCRIPT = "for i=1,3e6 do end return redis.call('exists',KEYS[1])";
  const READS: [string, string[][], ReplyValue][] = [
    ["EXISTS", [["EXISTS", "brief"]], 0],
    ["HLEN", [["HLEN", "fields"]], 1],
    ["KEYS", [["KEYS", "brief"]], []],
    ["SCAN", [["SCAN", "0", "MATCH", "brief", "COUNT", "1000"]], ["0", []]],
    ["EXEC", [["MULTI"], ["EXISTS", "key"], ["EXISTS", "brief"], ["EXEC"]], [1, 0]],
    ["a job", [["SINTERCARD", "2", "large", "brief"]], 0],
    ["a script", [["EVAL_RO", "return redis.pcall('exists',KEYS[1])", "1", "brief"]], 0],
    ["a long script", [["EVAL_RO", LONG_SCRIPT, "1", "brief"]], 0],
  ];

  test.each(READS)("leaves it to the writer to tell %s of an expiry", async (_, read, expected) => {
    await cluster.writer.pipeline([
      ["SET", "key", "v"],
      ["SADD", "large", ...range(5000).map(String)],
      ["HSET", "fields", "stays", "v"],
    ]);
    const before = await count("forwarded");
    // The writer may notice the expiry first, by itself.
    await until("a read is forwarded", async () => {
      await cluster.writer.pipeline([
        ["SADD", "brief", ...range(5000).map(String)],
        ["HSET", "fields", "brief", "v"],
        ["HPEXPIRE", "fields", "100", "FIELDS", "1", "brief"],
        ["PEXPIRE", "brief", "100"],
      ]);
      await Bun.sleep(102);
      const replies = await cluster.replica.pipeline([["READONLY"], ...read]);
      expect(replies.at(-1)).toEqual(expected);
      return (await count("forwarded")) > before;
    });
  });
});
