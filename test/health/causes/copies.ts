/** Causes in the data of a set of three: empty, corrupt and older directories, and older metadata. */

import { expect } from "bun:test";
import { cpSync, readdirSync, rmSync } from "node:fs";
import { ownSetOf } from "../../migration/export/export-support.ts";
import { type ClusterProcess, runWithSecret, until } from "../../support/dkv-cluster.ts";
import { runTool } from "../../support/tool.ts";
import type { Cause } from "../harness.ts";
import {
  compact,
  configure,
  fieldOf,
  fill,
  insist,
  restartFaulty,
  setFaults,
  spoilTable,
} from "../node-steps.ts";
import type { Site } from "../site.ts";

function snapshot(node: ClusterProcess): void {
  rmSync(`${node.directory}.old`, { recursive: true, force: true });
  node.signal("SIGSTOP");
  cpSync(node.directory, `${node.directory}.old`, { recursive: true });
  node.signal("SIGCONT");
}

function goBack({ directory }: ClusterProcess): void {
  rmSync(directory, { recursive: true });
  cpSync(`${directory}.old`, directory, { recursive: true });
}

async function restartEmpty(node: ClusterProcess): Promise<void> {
  await node.stop();
  rmSync(node.directory, { recursive: true });
  node.launch();
}

/** A node keeps its recent log for receipts. An empty node needs a copy only once the first file has gone. */
async function untilLogIsCut({ directory }: ClusterProcess): Promise<void> {
  const hasFirst = () => readdirSync(`${directory}/wal`).some((name) => /^0*1\./.test(name));
  await until("the first file of the log is deleted", async () => !hasFirst());
}

async function recover(site: Site): Promise<void> {
  const ports = site.nodes.map(({ port }) => port).join();
  let said = "";
  const isDone = async () => {
    const { status, stdout, stderr } = await runWithSecret([
      "cluster",
      "recover",
      "--yes",
      "-p",
      ports,
    ]);
    said = stdout + stderr;
    return status === 0;
  };
  await until("the cluster is recovered", isDone, () => said);
}

export const CAUSES: readonly Cause<Site>[] = [
  {
    findings: ["older-directory"],
    by: "a member that starts from a snapshot, and gets no writes",
    async make(site) {
      const [writer, older, gone] = await site.roles();
      // The primary cannot drop the second of two members.
      await gone.stop();
      await until("two members", async () => (await fieldOf(writer, "cluster_members")) === "2");
      snapshot(older);
      for (const value of "123") await insist(writer, "SET", "key", value);
      await older.kill();
      goBack(older);
      setFaults(older, "one-append");
      await restartFaulty(older);
      return {
        at: writer,
        remedy() {
          setFaults(older, "");
          gone.launch();
        },
      };
    },
  },
  {
    findings: ["writes-lost"],
    by: "two members that start from snapshots",
    async make(site) {
      const [writer, replica, current] = await site.roles();
      const others = [writer, replica] as const;
      others.forEach(snapshot);
      await insist(writer, "SET", "order", "paid");
      const frame = Number(await fieldOf(writer, "cluster_commit_frame"));
      await until(
        "it has the write",
        async () => Number(await fieldOf(current, "cluster_commit_frame")) >= frame,
      );
      await current.stop();
      await Promise.all(others.map((node) => node.kill()));
      for (const node of others) {
        goBack(node);
        node.launch();
      }
      await insist(others[0], "SET", "probe", "1");
      current.launch();
      return {
        at: others[0],
        async remedy() {
          await current.untilLogged("To save the writes");
          await current.stop();
          const saved = `${current.directory}.rdb`;
          expect(
            await runTool(["export", current.directory, saved, ...ownSetOf(current.directory)]),
          ).toMatchObject({ status: 0 });
          await runTool(["import", saved, "--keep-existing", "-p", `${others[0].port}`]);
          expect(await others[0].ask("GET", "order")).toBe("paid");
          await restartEmpty(current);
        },
      };
    },
  },
  {
    findings: ["set-healing", "receiving-copy"],
    by: "an empty node and a low cluster-checkpoint-rate",
    async make(site) {
      const [writer, replica] = await site.roles();
      await fill(writer, 20);
      await compact(writer);
      await untilLogIsCut(writer);
      await configure(writer, "cluster-checkpoint-rate", "256kb");
      await restartEmpty(replica);
      return { at: writer, remedy: () => configure(writer, "cluster-checkpoint-rate", "64mb") };
    },
  },
  {
    findings: ["data-corrupt"],
    by: "a flipped bit at a replica, while no sound member runs",
    async make(site) {
      const [writer, replica, other] = await site.roles();
      await Promise.all([writer.kill(), other.kill()]);
      spoilTable(replica);
      await replica.ask("SCRUB");
      return { at: replica, remedy: () => [writer, other].map((node) => node.launch()) };
    },
  },
  {
    findings: ["older-metadata"],
    by: "an ensemble that goes back to the time before a handover",
    async make(site) {
      const [, successor] = await site.roles();
      const before = site.documents.view;
      await until("a handover", async () => {
        await successor.ask("CLUSTER", "FAILOVER");
        return (await fieldOf(successor, "cluster_writes")) === "accept";
      });
      site.documents.goBack(before);
      site.zookeeperLink.cut();
      return {
        at: successor,
        async remedy() {
          site.documents.wipe();
          await recover(site);
        },
      };
    },
  },
  {
    findings: ["metadata-missing"],
    by: "an ensemble that loses its data",
    async make(site) {
      await site.untilOk();
      site.documents.wipe();
      return { remedy: () => recover(site) };
    },
  },
];
