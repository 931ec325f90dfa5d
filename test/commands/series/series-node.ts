/** A node in this process for the tests of a file. Each read of a table waits for the disk, and each test begins without keys. */
import { afterAll, afterEach, beforeAll, beforeEach, expect, setDefaultTimeout } from "bun:test";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { until } from "../../support/dkv-cluster.ts";
import { encodeRequest, nextValue, RawConnection } from "../../support/raw-connection.ts";

export const times = <T>(count: number, make: (at: number) => T) =>
  Array.from({ length: count }, (_, at) => make(at));

/** Sends lines of words together, and returns the last reply. "; " also separates lines. */
export async function askLast(connection: RawConnection, ...lines: string[]) {
  const requests = lines.flatMap((line) => line.split("; "));
  connection.send(Buffer.concat(requests.map((line) => encodeRequest(line.split(" ")))));
  for (const line of requests.slice(0, -1)) {
    const reply = await nextValue(connection);
    if (typeof reply === "string" && reply.startsWith("-")) throw new Error(`${line}: ${reply}`);
  }
  return await nextValue(connection);
}

/** Returns the TS.MADD of so many samples of the value 1, from the time 0 on. */
export const manySamples = (key: string, count: number, step = 1) =>
  `TS.MADD ${times(count, (at) => `${key} ${at * step} 1`).join(" ")}`;

export function useSeriesNode() {
  const node = new StartingNode(imageOf({}), ["--databases", "256", "--appendfsync", "no"]);
  const connections: RawConnection[] = [];
  const connect = async (...lines: string[]) => {
    const connection = await RawConnection.open(node.port);
    connections.push(connection);
    if (lines.length > 0) await askLast(connection, ...lines);
    return connection;
  };
  const ask = (...lines: string[]) => askLast(connections[0]!, ...lines);
  Object.assign(node.parts.plan, { unitBytesMax: 16 << 20 });
  Object.assign(node.parts.plan.tuning, { forceAsync: true });
  setDefaultTimeout(120_000);
  beforeAll(() => node.start());
  beforeEach(() => connect("FLUSHALL"));
  afterEach(() => {
    for (const connection of connections.splice(0)) connection.close();
    expect(node.server.context.store.boundary.count).toBe(0);
  });
  afterAll(() => node.stop());

  /** Moves all keys from memory into tables. */
  async function cool() {
    await ask(...times(48, () => `SET filler ${"x".repeat(30_000)}; DEL filler`));
    await until(
      "the flushes end",
      async () => !node.server.context.store.caches.segments.isFlushing,
    );
  }
  return { node, connect, ask, cool };
}
