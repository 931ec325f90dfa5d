/** What the nodes of a replica set tell each other about the backup. */
import { expect, test } from "bun:test";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { ArchiveNotices } from "../../../src/cluster/member/archive-notices.ts";
import { Topology, type TopologyNode } from "../../../src/cluster/topology.ts";
import { TraceLogger } from "../../sim/cluster/trace-logger.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

type Name = "writer" | "replica";

function nodeOf(id: Name): TopologyNode {
  const address = { host: id, port: 1, peerPort: 2, hostname: "" };
  return { id, ...address, health: "online" };
}

/** A set in epoch 3. The nodes in `without` have no backup-to. */
function setWith(without: readonly Name[] = []) {
  const clock = new SimulatedClock(0);
  const nodes = { writer: nodeOf("writer"), replicas: [nodeOf("replica")] };
  const set = { id: "set", epoch: 3, ...nodes, slots: [], isDraining: false, writeQuorum: 2 };
  const topology = new CurrentTopology(new Topology(1, [set]));
  const receivers: string[] = [];
  const start = (nodeId: Name) => {
    const member = { epoch: 3, isServing: nodeId === "writer", hearsWriter: true };
    const warnings: string[] = [];
    const archive = {
      archivedIndex: 0,
      noteArchived(index: number) {
        this.archivedIndex = index;
      },
    };
    const sendNotice = (to: string, notice: Uint8Array): void => {
      receivers.push(to);
      replica.notices.receive(notice);
    };
    const notices = new ArchiveNotices({
      ...{ clock, nodeId, topology, member, links: { sendNotice } },
      logger: new TraceLogger((line) => warnings.push(line)),
      archive: without.includes(nodeId) ? undefined : archive,
    });
    return { member, warnings, archive, notices };
  };
  const writer = start("writer");
  const replica = start("replica");
  const pass = (seconds: number): void => {
    for (let at = 0; at < seconds; at++) clock.advance(1000);
  };
  return { writer, replica, receivers, pass };
}

test("a replica learns how far the archive is", () => {
  const { writer, replica, receivers, pass } = setWith();
  writer.archive.archivedIndex = 2 ** 40;
  pass(30);
  expect(replica.archive.archivedIndex).toBe(2 ** 40);
  expect(new Set(receivers)).toEqual(new Set(["replica"]));
  expect([...writer.warnings, ...replica.warnings]).toEqual([]);
});

test("a replica ignores the writer of another epoch, and follows its own one backwards", () => {
  const { writer, replica, pass } = setWith();
  replica.member.epoch = 4;
  replica.archive.archivedIndex = 50;
  writer.archive.archivedIndex = 20;
  pass(1);
  expect(replica.archive.archivedIndex).toBe(50);
  writer.member.epoch = 4;
  pass(1);
  expect(replica.archive.archivedIndex).toBe(20);
});

test("a replica ignores a notice that is short, or has no index", () => {
  const { replica } = setWith();
  replica.notices.receive(new Uint8Array(15));
  replica.notices.receive(new Uint8Array(Float64Array.of(3, Number.NaN).buffer));
  expect(replica.archive.archivedIndex).toBe(0);
});

test("a replica warns once of each writer without a backup, and not of one that it does not hear", () => {
  const { replica, pass } = setWith(["writer"]);
  replica.member.hearsWriter = false;
  pass(30);
  expect(replica.warnings).toEqual([]);
  replica.member.hearsWriter = true;
  pass(30);
  expect(replica.warnings).toEqual([expect.stringContaining("makes no backup")]);
  replica.member.epoch++;
  pass(30);
  expect(replica.warnings).toHaveLength(2);
});

test("a replica without backup-to warns once if its writer has it", () => {
  const { replica, pass } = setWith(["replica"]);
  pass(30);
  expect(replica.warnings).toEqual([expect.stringContaining("stops if this node becomes")]);
});
