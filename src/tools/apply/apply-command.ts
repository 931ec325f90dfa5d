/** `cluster apply`: its options and help, and the choice of a procedure. */
import type { Command } from "commander";
import { ToolError } from "../tool-error.ts";
import { addRunOptions, DEFAULT_FOLDER } from "./apply-options.ts";
import type { ApplyFlags, ApplyProcedure } from "./procedure.ts";
import { PROCEDURES } from "./procedures.ts";
import { realSite, type SiteEnvironment } from "./real-site.ts";
import { runProcedure } from "./run-procedure.ts";

/** Throws ToolError if the options belong to several procedures, or lack the one that they refine. */
export function chooseProcedure(flags: ApplyFlags): ApplyProcedure {
  const named = PROCEDURES.flatMap((procedure) => {
    const options = procedure.options();
    const first = options.find((option) => option.attributeName() in flags);
    if (first !== undefined && first !== options[0])
      throw new ToolError(`${first.long} needs ${options[0]!.long}`, { hint: "Try --help." });
    return first === undefined ? [] : [{ procedure, name: first.long }];
  });
  const given = named.filter(({ procedure }) =>
    named.every((it) => it.procedure.borrows !== procedure.name),
  );
  if (given.length > 1)
    throw new ToolError(`${given[0]!.name} and ${given[1]!.name} do not go together`, {
      hint: "Run one after the other.",
    });
  return given[0]?.procedure ?? PROCEDURES[0]!;
}

export function addApplyCommand(cluster: Command, environment: SiteEnvironment): void {
  const { command } = environment;
  const apply = cluster
    .command("apply")
    .description(
      "Makes the machines match the folder of `cluster init`, through ssh. It prints a plan and asks.",
    )
    .argument("[folder]", "the folder of `cluster init`", DEFAULT_FOLDER)
    .option(
      "--package <file>",
      "install this dkv.deb: for new machines, an upgrade, or the way back",
    );
  for (const option of PROCEDURES.flatMap((each) => each.options())) apply.addOption(option);
  addRunOptions(apply).addHelpText(
    "after",
    `
It logs in as \`ssh <name of the machine's folder>\` does, with your ~/.ssh/config, and needs root or sudo there.
It restarts one ZooKeeper server or one machine's nodes at a time, checks the cluster before and after each, and stops at the first failure.
Run the same command again to continue. Replaced files and data are moved aside.

Exit status: 0 done or nothing to do, 1 a step has failed or the answer was no, 2 refused before any change.

Examples:
  ${command} cluster apply --package dist/dkv.deb
  ${command} cluster apply --dry-run
  ${command} cluster apply --sets 4
  ${command} cluster apply --add db4,db5,db6 --package dist/dkv.deb
  ${command} cluster apply --replace db2=db4 --package dist/dkv.deb
  ${command} cluster apply --from db1 --package dist/dkv.deb
  ${command} cluster apply --restore --at '10 minutes ago'
  ${command} cluster apply staging --restore --source s3://bucket/dkv --source-key dkv-cluster/backup.key`,
  );
  apply.action((folder: string, flags: ApplyFlags) =>
    runProcedure(chooseProcedure(flags), folder, flags, realSite(environment)),
  );
}
