/** `cluster`: the state of a cluster, and what an operator does to it. */

import { Command } from "commander";
import { CLUSTER_COMMANDS } from "../../config/help.ts";
import type { Finding } from "../../health/rule.ts";
import { addApplyCommand } from "../apply/apply-command.ts";
import {
  addConnectionOptions,
  type ConnectionFlags,
  integerArgument,
} from "../client/connection-options.ts";
import type { ToolEnvironment } from "../environment.ts";
import { addRotateCommand } from "../rotate/rotate-command.ts";
import { addSetupCommands, type SetupEnvironment } from "../setup/setup-commands.ts";
import { type Style, styleFor } from "../terminal/text-table.ts";
import { EXIT_FAILED, EXIT_OK } from "../tool-error.ts";
import { addCheckCommand } from "./check/check-command.ts";
import { type ClusterPicture, infoDenialIn, requireInfo, withPoller } from "./cluster-poller.ts";
import {
  backupLine,
  gatewayLine,
  headline,
  nodesTable,
  pictureJson,
  slotsTable,
  statusTable,
} from "./cluster-report.ts";
import { watchCluster } from "./cluster-watch.ts";
import { addFinalizeCommand } from "./finalize-command.ts";
import { addMendCommand } from "./mend-command.ts";
import { addModeCommand } from "./mode-command.ts";
import { addMoveCommands } from "./move-commands.ts";
import { failOver, forget, stop } from "./operator-actions.ts";
import { causesIn, findingsIn, findingsText } from "./picture-findings.ts";
import { addRecoverCommand, type RecoveryEnvironment } from "./recover-command.ts";
import { wayBackLines, wayBackOf } from "./way-back.ts";

interface ShowFlags extends ConnectionFlags {
  readonly json?: boolean;
}

const INTERVAL_SECONDS_MAX = 3600;
const TIMEOUT_SECONDS_MAX = 600;

type Keep = (status: number) => void;

export function clusterCommand(
  environment: RecoveryEnvironment & SetupEnvironment,
  keep: Keep,
): Command {
  const { command } = environment;
  const cluster = new Command("cluster")
    .helpOption("--help", "show this help")
    .description(
      "Shows the state of a cluster and changes it. Any node of the cluster can be asked.",
    )
    .addHelpText(
      "after",
      `
Exit status: 0 done, 1 the cluster does not serve all slots or refuses, 2 no node answers or wrong arguments.

Examples:
  ${command} cluster init db1 db2 db3
  ${command} cluster apply --package dist/dkv.deb
  ${command} cluster status -p 7000
  ${command} cluster status -p 7000 --json | jq '.sets[].nodes[] | select(.role == "writer")'
  ${command} cluster check -p 7000 --wait 5m
  ${command} cluster watch -p 7000
  ${command} cluster failover -p 7000 127.0.0.1:7001
  ${command} cluster mode -p 7000
  ${command} cluster rebalance -p 7000 --dry-run`,
    );
  addViews(cluster, environment, keep);
  addCheckCommand(cluster, environment, keep);
  addWatch(cluster, environment);
  addActions(cluster, environment, keep);
  addModeCommand(cluster, environment);
  addFinalizeCommand(cluster, environment, keep);
  addMoveCommands(cluster, environment, keep);
  addRecoverCommand(cluster, environment, keep);
  addMendCommand(cluster, environment, keep);
  addSetupCommands(cluster, environment);
  addApplyCommand(cluster, environment);
  addRotateCommand(cluster, environment);
  for (const { purpose, names } of CLUSTER_COMMANDS)
    for (const name of names)
      cluster.commands.find((each) => each.name() === name)!.helpGroup(`Commands to ${purpose}:`);
  return cluster;
}

const VIEWS: readonly {
  readonly name: string;
  readonly about: string;
  /** True if the view says nothing true without the nodes' INFO. */
  readonly needsInfo?: boolean;
  show(picture: ClusterPicture, style: Style, findings: readonly Finding[]): string;
}[] = [
  {
    name: "status",
    about:
      "Replica sets with their nodes: role, health, lag in frames, keys, load, memory; then the findings, each with what to do.",
    needsInfo: true,
    show(picture, style, findings) {
      const head = [
        headline(picture, style, findings),
        ...backupLine(picture, findings, style),
        ...wayBackLines(picture),
        ...gatewayLine(picture),
      ];
      const parts = [
        `${head.join("\n")}\n`,
        statusTable(picture, style),
        findingsText(findings, style),
      ];
      return parts.filter(Boolean).join("\n");
    },
  },
  {
    name: "nodes",
    about: "Nodes with their ids, epoch, version and uptime.",
    show: nodesTable,
  },
  { name: "slots", about: "Runs of slots with one owner, 0 to 1023.", show: slotsTable },
];

function jsonOf(picture: ClusterPicture) {
  const hasInfo = infoDenialIn(picture) === undefined;
  const causes = hasInfo ? causesIn(picture) : [];
  return {
    ...pictureJson(picture),
    data: wayBackOf(picture),
    findings: hasInfo ? findingsIn(picture) : [],
    ...(causes.length > 0 && { causes }),
  };
}

function addViews(cluster: Command, environment: ToolEnvironment, keep: Keep): void {
  for (const { name, about, needsInfo, show } of VIEWS) {
    const view = addConnectionOptions(cluster.command(name))
      .description(about)
      .option("--json", "all that is known, as JSON")
      .addHelpText(
        "after",
        `\nExamples:\n  ${environment.command} cluster ${name} -p 7000\n  ${environment.command} cluster ${name} -h db1.example -p 7000 --json`,
      );
    view.action(async () => {
      const flags = view.opts<ShowFlags>();
      await withPoller(flags, environment, async (poller) => {
        const picture = await poller.take();
        if (needsInfo) requireInfo(picture);
        const { stdout, variables } = environment;
        stdout.write(
          flags.json
            ? `${JSON.stringify(jsonOf(picture), null, 2)}\n`
            : show(picture, styleFor(stdout, variables), findingsIn(picture)),
        );
        keep(picture.isOk ? EXIT_OK : EXIT_FAILED);
      });
    });
  }
}

function addWatch(cluster: Command, environment: ToolEnvironment): void {
  const watch = addConnectionOptions(cluster.command("watch"))
    .description("The state of the cluster and its throughput, refreshed until Ctrl-C.")
    .option(
      "-i, --interval <seconds>",
      "between pictures",
      integerArgument(1, INTERVAL_SECONDS_MAX),
      1,
    )
    .option("-n, --count <pictures>", "end after so many", integerArgument(1, 1e9), 0)
    .addHelpText(
      "after",
      `\nWithout a terminal it prints one line each time.\n\nExamples:\n  ${environment.command} cluster watch -p 7000\n  ${environment.command} cluster watch -p 7000 -i 10 >> cluster.log`,
    );
  watch.action(async () => {
    const flags = watch.opts<ConnectionFlags & { interval: number; count: number }>();
    await withPoller(flags, environment, (poller) =>
      watchCluster(poller, environment, { intervalMs: flags.interval * 1000, count: flags.count }),
    );
  });
}

function addActions(cluster: Command, environment: ToolEnvironment, keep: Keep): void {
  const { command, stdout } = environment;
  const failover = addConnectionOptions(cluster.command("failover"))
    .description(
      "Makes a replica the primary of its set, without losing a write or an error for clients.",
    )
    .argument("<node>", "the replica: its address, or the beginning of its id")
    .option(
      "-t, --timeout <seconds>",
      "to wait for it",
      integerArgument(1, TIMEOUT_SECONDS_MAX),
      30,
    )
    .addHelpText("after", `\nExample:\n  ${command} cluster failover -p 7000 127.0.0.1:7001`);
  failover.action(async (name: string) => {
    const flags = failover.opts<ConnectionFlags & { timeout: number }>();
    await withPoller(flags, environment, async (poller) => {
      stdout.write(await failOver(poller, name, { environment, timeoutMs: flags.timeout * 1000 }));
    });
    keep(EXIT_OK);
  });
  const stopping = addConnectionOptions(cluster.command("stop"))
    .description(
      "Ends a node in an orderly way, if its replica set can spare it: a primary hands its role over first.",
    )
    .argument("<node>", "its address, or the beginning of its id")
    .option("--force", "stop it even if its replica set then takes no writes")
    .addHelpText(
      "after",
      `\nWhat keeps the process running, such as systemd or Kubernetes, may start it again.\n\nExample:\n  ${command} cluster stop -p 7000 3f9a41c2`,
    );
  stopping.action(async (name: string) => {
    const flags = stopping.opts<ConnectionFlags & { force?: boolean }>();
    await withPoller(flags, environment, async (poller) =>
      stdout.write(await stop(poller, name, flags.force === true)),
    );
    keep(EXIT_OK);
  });
  const forgetting = addConnectionOptions(cluster.command("forget"))
    .description("Removes a node that is gone for good from the cluster metadata.")
    .argument(
      "<node>",
      "its address, or the beginning of its id, as `cluster nodes` shows it; the whole id of a spare",
    )
    .addHelpText(
      "after",
      `\nA node that still runs is not forgotten: stop it first. One that comes back later joins again, as a spare or\nwhere a set lacks nodes.\n\nExample:\n  ${command} cluster forget -p 7000 3f9a41c2`,
    );
  forgetting.action(async (name: string) => {
    const flags = forgetting.opts<ConnectionFlags>();
    await withPoller(flags, environment, async (poller) =>
      stdout.write(await forget(poller, name)),
    );
    keep(EXIT_OK);
  });
}
