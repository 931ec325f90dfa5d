/**
 * Replays the scripts of test/golden/compat, with the answers of a server by itself, against a plain cluster of real processes:
 * at the writer, through a replica, and with the next node for each connection. EXCEPTIONS lists all that differs.
 */

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../support/dkv-cluster.ts";
import { PlainCluster } from "../support/plain-cluster.ts";
import { askValue, nextValue, RawConnection } from "../support/raw-connection.ts";
import { AS_REDIS_70 } from "../support/server-process.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";
import { parseScript, run, type Section } from "./compat-script.ts";

/** The nodes that connections take in turn. Node 0 is the writer. */
const WAYS = {
  "at the writer": [0],
  "through a replica": [1],
  "behind a balancer": [1, 2, 0],
};
type Way = keyof typeof WAYS;

const EVERY_WAY = Object.keys(WAYS) as Way[];
const FORWARDED: Way[] = ["through a replica", "behind a balancer"];

interface Exception {
  readonly why: string;
  readonly ways: readonly Way[];
  /** By section: the requests whose replies are not compared, or "all" if the section is not played. */
  readonly sections: Readonly<Record<string, RegExp | "all">>;
}

const EXCEPTIONS: readonly Exception[] = [
  {
    why: "there are replicas, and WAIT and ROLE count them",
    ways: EVERY_WAY,
    sections: {
      "resp3: integers, strings and arrays as in RESP2": /^> WAIT /,
      "server: WAIT and WAITAOF": /^> (WAIT -?\d+ \d+|EXEC)$/,
      "server: TIME, LASTSAVE, ROLE": /^> ROLE$/,
    },
  },
  {
    why: "the other nodes rely on a node's appendfsync, so it is fixed while the node runs",
    ways: EVERY_WAY,
    sections: { "server: CONFIG": /^> CONFIG SET appendfsync / },
  },
  {
    why: "a replica tells its role, so that a balancer can find the writer",
    ways: FORWARDED,
    sections: { "connection: HELLO": /^> HELLO( [23])?$/ },
  },
  {
    why: "statistics are those of one node: the writer runs the commands",
    ways: FORWARDED,
    sections: {
      "server: INFO": /^> INFO errorstats/,
      "server: SLOWLOG": /^> SLOWLOG (GET|LEN)/,
      "server: LATENCY": /^> LATENCY HISTOGRAM set/,
    },
  },
  {
    why: "MONITOR shows a forwarded command as the writer gets it: from a peer, and apart from those that a replica answers",
    ways: FORWARDED,
    sections: {
      "databases: CLIENT INFO and MONITOR name the database": "all",
      "server: MONITOR": "all",
    },
  },
  {
    why: "a client that waits at a replica sends its command again after the write, so that a dead client gets no element: it takes from its first key that has one",
    ways: FORWARDED,
    sections: {
      "blocking: after a transaction, from the key that it has written first": /^(\.\.\.|\?> KEYS)/,
    },
  },
  {
    why: "the writer runs a transaction with data, and cannot act on a connection of another node: such a command gets an error",
    ways: FORWARDED,
    sections: {
      "pubsub: in a transaction": "all",
      "transactions: replies of every shape inside EXEC": /^> EXEC/,
      "transactions: transactions in RESP3": /^> EXEC/,
    },
  },
];

const FOLDER = join(import.meta.dir, "compat");
const START_MS_MAX = 150_000;
/** A request that may wait for elements, and whose reply the script reads later. */
const BEGINS_WAIT = /^(send|raw)> (.*\\n)?(B[LRZ]\w*(POP|MOVE)|XREAD.* BLOCK )/;

const SECTIONS = readdirSync(FOLDER)
  .filter((file) => file.endsWith(".txt"))
  .sort()
  .flatMap((file) =>
    parseScript(readFileSync(join(FOLDER, file), "utf8")).sections.map(
      (section): Section => ({ ...section, title: `${file.slice(0, -4)}: ${section.title}` }),
    ),
  );

const why = whyNoZookeeper();
if (why !== "") console.warn(`skipped: the golden scripts in a plain cluster: ${why}`);

test("every exception names a section, and a request in it", () => {
  for (const [title, requests] of EXCEPTIONS.flatMap(({ sections }) => Object.entries(sections))) {
    const lines = SECTIONS.find((section) => section.title === title)?.lines ?? [];
    expect(
      lines.some((line) => requests === "all" || requests.test(line)),
      title,
    ).toBe(true);
  }
});

describe.skipIf(why !== "")("a plain cluster", () => {
  let cluster: PlainCluster;
  beforeAll(async () => {
    cluster = await PlainCluster.start(AS_REDIS_70);
  }, START_MS_MAX);
  afterAll(() => cluster?.stop());

  /**
   * A wait begins when it reaches the writer. After a write, the clients that wait at replicas take their turns, a round trip
   * each. So a script lets two round trips for each of its waits pass after a request. SELECT keeps the reads apart.
   */
  async function letWaitsProceed(way: Way, waits: number, line: string): Promise<void> {
    if (waits === 0 || !FORWARDED.includes(way) || !/^(send|raw)?> /.test(line)) return;
    const reads = Array.from({ length: 2 * waits }, (_, at) => [
      ["SELECT", `${at % 2}`],
      ["EXISTS", "any"],
    ]);
    await Promise.all(WAYS[way].map((node) => cluster.nodes[node]!.pipeline(reads.flat())));
  }

  test("MONITOR and SLOWLOG do not show how replicas check their writer", async () => {
    const { writer } = cluster;
    const probes = async () =>
      /cmdstat_role:calls=(\d+)/.exec(`${await writer.ask("INFO", "commandstats")}`)?.[1];
    await writer.ask("CONFIG", "SET", "slowlog-log-slower-than", "0");
    // The test's own ROLE at the start may have been slow.
    await writer.ask("SLOWLOG", "RESET");
    const monitor = await RawConnection.open(writer.port);
    await askValue(monitor, "MONITOR");
    const before = await probes();
    await until("a replica asks", async () => (await probes()) !== before);
    await writer.ask("ECHO", "last");
    const shown = [`${await writer.ask("SLOWLOG", "GET", "-1")}`];
    await writer.ask("CONFIG", "SET", "slowlog-log-slower-than", "10000");
    do shown.push(`${await nextValue(monitor)}`);
    while (!/"ECHO"|closed/.test(shown.at(-1)!));
    monitor.close();
    expect(shown.filter((line) => line.includes("ROLE"))).toEqual([]);
  });

  describe.each(EVERY_WAY)("%s", (way) => {
    const exceptions = EXCEPTIONS.filter(({ ways }) => ways.includes(way));
    for (const section of SECTIONS) {
      const exempt = exceptions.flatMap(({ sections }) => sections[section.title] ?? []);
      // With one connection, a balancer changes nothing: that is the section through a replica.
      const isSingle = !section.lines.some((line) => line.startsWith("@connection "));
      if (exempt.includes("all") || (isSingle && way === "behind a balancer")) continue;
      const waits = section.lines.filter((line) => BEGINS_WAIT.test(line)).length;
      test(section.title, async () => {
        const lines = await run(section, {
          ports: WAYS[way].map((node) => cluster.nodes[node]!.port),
          isExempt: (line) => exempt.some((requests) => (requests as RegExp).test(line)),
          afterLine: (line) => letWaitsProceed(way, waits, line),
        });
        expect(lines.join("\n")).toBe(section.lines.join("\n"));
      });
    }
  });
});
