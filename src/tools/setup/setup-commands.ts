/** `cluster init` and `cluster install`: their options and help. */
import { json } from "node:stream/consumers";
import { type Command, InvalidArgumentError } from "commander";
import { StartupError } from "../../base/errors.ts";
import { listArgument } from "../apply/apply-options.ts";
import {
  RESCUE_STEP,
  type RescueReply,
  type RescueRequest,
} from "../apply/machine/machine-rescue.ts";
import type { SiteEnvironment } from "../apply/real-site.ts";
import { type UpdateFlags, updateMachine } from "../apply/update-machine.ts";
import { ToolError } from "../tool-error.ts";
import { initCluster, stepsAfterInit } from "./init-cluster.ts";
import { installMachine } from "./install-machine.ts";
import { ANY_GATEWAY, PLACES, type SetupPlan } from "./machine-files.ts";
import type { MachineChecker } from "./machine-findings.ts";
import { SETS_MAX, setsArgument } from "./set-files.ts";

export interface SetupEnvironment extends SiteEnvironment, MachineChecker {
  /** Throws StartupError if this value of `zookeeper` is not fit for a new cluster. */
  checkZookeeperAddress(address: string): void;
  runRescueStep(request: RescueRequest, scratch: string): Promise<RescueReply>;
}

export function addSetupCommands(cluster: Command, environment: SetupEnvironment): void {
  addInit(cluster, environment);
  addInstall(cluster, environment);
  // Only `cluster apply` runs it.
  cluster.command(`${RESCUE_STEP} <scratch>`, { hidden: true }).action(async (scratch: string) => {
    const reply = await environment.runRescueStep(
      (await json(environment.stdin)) as RescueRequest,
      scratch,
    );
    environment.stdout.write(`${JSON.stringify(reply)}\n`);
  });
}

/** An empty variable in `--zookeeper $ENSEMBLE --tls` must not make a cluster without TLS. */
function parseValue(text: string): string {
  if (text.startsWith("-")) throw new InvalidArgumentError("Its value is missing.");
  return text;
}

function addInit(cluster: Command, environment: SetupEnvironment): void {
  const { command, system, stdout } = environment;
  const init = cluster
    .command("init")
    .description("Writes the settings and secrets for three machines that look like one Redis.")
    .argument("<host1>", "a name or address by which clients and the other machines reach it")
    .argument("<host2>", "the second machine")
    .argument("<host3>", "the third machine")
    .option("--out <folder>", "the folder to create", parseValue, "dkv-cluster")
    .option(
      "--sets <count>",
      `replica sets on these machines, a process for each, to use more cores; 2 to ${SETS_MAX} make a sharded cluster (default: 1)`,
      setsArgument,
    )
    .option(
      "--tls",
      "give the ports of clients TLS, too; the links between the machines always have it",
    )
    .option(
      "--zookeeper <address>",
      "use this ensemble, and run none: host:port,…/path",
      parseValue,
    )
    .option("--backup-to <place>", `s3://bucket/prefix, or a shared folder below ${PLACES.backups}`)
    .option("--zones <names>", "the zone of each host, with commas", (text) =>
      text.split(",").map((zone) => zone.trim()),
    )
    .option(
      "--gateways <hosts>",
      `hosts of applications that get a gateway, with commas; ${ANY_GATEWAY} is for all without ssh`,
      listArgument,
    )
    .addHelpText(
      "after",
      `
It needs OpenSSL 3, connects to nothing and overwrites nothing. \`cluster apply\` then sets the machines up.
Exit status: 0 written, 2 nothing was written.

Examples:
  ${command} cluster init 10.0.0.1 10.0.0.2 10.0.0.3
  ${command} cluster init db1 db2 db3 --sets 4 --gateways app1
  ${command} cluster init db1 db2 db3 --tls --backup-to s3://bucket/dkv`,
    );
  init.action(() =>
    explainFailure(() => {
      const plan = { ...init.opts<Omit<SetupPlan, "hosts">>(), hosts: init.args };
      if (plan.zookeeper !== undefined) environment.checkZookeeperAddress(plan.zookeeper);
      initCluster(plan, system);
      stdout.write(stepsAfterInit(plan, command));
    }),
  );
}

function addInstall(cluster: Command, environment: SetupEnvironment): void {
  cluster
    .command("install")
    .description("Installs this machine's folder of `cluster init`, and starts dkv and ZooKeeper.")
    .argument("<folder>", "the folder that is named after this machine")
    .option("--no-address-check", "accept a host that is no address of this machine, as behind NAT")
    .option(
      "--update",
      "also replace files that differ, and restart their services, as `cluster apply` does",
    )
    .option("--package <file>", "with --update: also install this dkv.deb")
    .option("--dry-run", "with --update: only print the steps")
    .addHelpText(
      "after",
      `
It needs root, systemd and dkv's Debian package. It can be repeated, and without --update it overwrites nothing.
It first runs \`cluster check --local\` on the folder, and refuses what would keep a service or the backup from starting.
--update keeps the former files, and its last line begins with Changed or Unchanged. It does not look at the cluster:
update one machine at a time, between \`cluster check --without\` and \`cluster check --wait\`.
Exit status: 0 the services are starting, 1 systemctl or a step has failed, 2 the folder is not installed.

Examples:
  sudo dkv cluster install db1
  sudo dkv cluster install --update db1 --package dkv.deb`,
    )
    .action((folder: string, flags: UpdateFlags & { update?: boolean }) =>
      explainFailure(async () => {
        if (flags.update === true) return await updateMachine(folder, flags, environment);
        if (flags.package !== undefined || flags.dryRun === true)
          throw new ToolError("--package and --dry-run need --update", { hint: "Add it." });
        const { addressCheck } = flags;
        environment.stdout.write(await installMachine({ folder, addressCheck }, environment));
      }),
    );
}

/** Turns a refused directive or a failed system call into a ToolError. */
async function explainFailure(action: () => void | Promise<void>): Promise<void> {
  try {
    await action();
  } catch (cause) {
    if (cause instanceof StartupError || (cause instanceof Error && "syscall" in cause))
      throw new ToolError(cause.message, { cause });
    throw cause;
  }
}
