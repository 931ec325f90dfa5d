/**
 * Bytes that HSET and ZADD at random in a large collection cost on three nodes with a quorum of two. Replicas append frames as they
 * arrive, so the growth of their logs is what the writer has sent, but for the headers of its messages.
 */
import { info } from "./client.ts";
import { DkvGroup, requireZookeeper } from "./cluster/groups.ts";
import { type CollectionSizes, loadCollections, runWorkload } from "./collections-load.ts";
import { SETTLE_DEADLINE_MS } from "./compare/rounds.ts";
import type { Workspace } from "./harness.ts";
import { printTable } from "./report.ts";

const COMMANDS = ["hset", "zadd"];

export interface QuorumBytesOptions extends CollectionSizes {
  readonly maxmemory: string;
  readonly pipelines: readonly number[];
  requestsAt(depth: number): number;
}

/** Bytes so far: sent to both replicas, and written by the writer to its log and its tables. */
async function bytesOf(group: DkvGroup) {
  await group.untilComplete();
  await Promise.all(group.processes.map((server) => server.settle(SETTLE_DEADLINE_MS)));
  const writer = await group.writer();
  const bytes = { sent: 0, log: 0, tables: 0 };
  for (const server of group.processes) {
    const fields = await info(server.port);
    const written = (what: string) => Number(fields.get(`${what}_bytes_written`));
    bytes[server === writer ? "log" : "sent"] += written("log");
    if (server === writer) bytes.tables = written("flush") + written("compaction");
  }
  return bytes;
}

/** Measures and prints; returns the rows. */
export async function measureQuorumBytes(workspace: Workspace, options: QuorumBytesOptions) {
  requireZookeeper();
  const group = await DkvGroup.start(workspace, {
    fsync: "everysec",
    maxmemory: options.maxmemory,
  });
  const { port } = await group.writer();
  const rows = [];
  for (const command of COMMANDS) {
    await loadCollections(port, "large", [command], options);
    for (const depth of options.pipelines) {
      const before = await bytesOf(group);
      const workload = { command, place: "large" } as const;
      const { operations, seconds } = await runWorkload(
        port,
        workload,
        options,
        depth,
        options.requestsAt(depth),
      );
      const after = await bytesOf(group);
      const each = (what: keyof typeof after) =>
        Math.round((after[what] - before[what]) / operations);
      rows.push({
        command,
        pipeline: depth,
        operationsPerSecond: Math.round(operations / seconds),
        sentBytes: each("sent"),
        logBytes: each("log"),
        tableBytes: each("tables"),
      });
    }
  }
  await group.stop();
  printTable(
    `three nodes, quorum 2, ${options.members} members: bytes a command`,
    ["command", "P", "ops/s", "sent to two", "writer's log", "writer's tables"],
    rows.map((row) => Object.values(row).map(String)),
  );
  return rows;
}
