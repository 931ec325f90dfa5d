/** `cluster recover`: its options and help. It needs ZooKeeper and the cluster's own code, so app/recover/recover-run.ts carries it out. */
import type { Command } from "commander";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import {
  addConnectionOptions,
  type ConnectionFlags,
  integerArgument,
} from "../client/connection-options.ts";
import type { ToolEnvironment } from "../environment.ts";

const TIMEOUT_SECONDS_MAX = 3600;

export interface RecoverFlags extends ConnectionFlags {
  readonly zookeeper?: string;
  readonly config?: string;
  readonly without?: readonly string[];
  readonly takeover?: boolean;
  readonly sets?: number;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly wait: boolean;
  readonly timeout: number;
  readonly json?: boolean;
  /** False if host and port are only the defaults. */
  readonly hasAddress: boolean;
}

export interface RecoveryEnvironment extends ToolEnvironment {
  /** Carries out `cluster recover`, and returns the exit status. Throws ToolError. */
  recover(flags: RecoverFlags): Promise<number>;
}

export function addRecoverCommand(
  cluster: Command,
  environment: RecoveryEnvironment,
  keep: (status: number) => void,
): void {
  const { command: dkv } = environment;
  const command = addConnectionOptions(cluster.command("recover"))
    .description("Rebuilds the cluster metadata from the nodes, after ZooKeeper has lost it.")
    .option(
      "--zookeeper <address>",
      "the empty ensemble and path (default: that of the named node)",
    )
    .option(
      "--config <file>",
      "a node's configuration, for zookeeper, cluster-secret, zookeeper-auth and zookeeper-tls; DKV_<NAME> counts, too",
    )
    .option(
      "--without <names>",
      "nodes or whole sets that are gone for good: host:port, or the beginning of an id; with commas",
      (text: string, before: readonly string[] = []) => [...before, ...text.split(",")],
    )
    .option("--takeover", "continue with what is on the disks where answered writes may be lost")
    .option(
      "--sets <count>",
      "the number of replica sets, if no node has kept the documents",
      integerArgument(1, SLOT_COUNT),
    )
    .option("-n, --dry-run", "print the plan, and do nothing")
    .option("-y, --yes", "do not ask")
    .option("--wait", "follow until the cluster serves", true)
    .option("--no-wait", "return as soon as the documents are written")
    .option(
      "-t, --timeout <seconds>",
      "to wait for the nodes, and then for the cluster",
      integerArgument(1, TIMEOUT_SECONDS_MAX),
      60,
    )
    .option("--json", "plan and outcome as JSON, without progress")
    .addHelpText(
      "after",
      `
Start the empty ensemble and all nodes first. One node's address, or --zookeeper alone, finds the others.
The plan is printed first. On a terminal you are asked whether to go on; elsewhere, and with --json, it needs --yes.
Primaries that still serve then pause for a few seconds. After an interruption, run the same command again.
Nothing is written where an answered write or a slot's owner is in doubt, or where ZooKeeper has a cluster.
Exit status: 0 the cluster serves (planned, with --dry-run; written, with --no-wait), 1 refused, or the cluster does not
serve yet, 2 nothing was done: no answer, wrong arguments, not agreed.

Examples:
  ${dkv} cluster recover -p 7000 --dry-run
  ${dkv} cluster recover --config /etc/dkv/dkv.conf --yes
  ${dkv} cluster recover -p 7000 --without 3f9a41c2`,
    );
  command.action(async () => {
    const hasAddress = ["host", "port", "socket", "uri"].some(
      (name) => command.getOptionValueSource(name) === "cli",
    );
    keep(await environment.recover({ ...command.opts<RecoverFlags>(), hasAddress }));
  });
}
