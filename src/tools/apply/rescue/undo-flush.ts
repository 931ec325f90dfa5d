/** `cluster apply --undo-flush`: one machine exports the backup's moment before the last flush, and imports it into the running cluster. */
import { Option } from "commander";
import { REDIS8_FORMAT } from "../../../base/record/formats.ts";
import { toVariable } from "../../../config/variables.ts";
import { PLACES } from "../../setup/machine-files.ts";
import { EXIT_FAILED, ToolError } from "../../tool-error.ts";
import type { MachineFolder } from "../folder/cluster-folder.ts";
import { connectionOf } from "../folder/folder-connection.ts";
import { PROGRAM } from "../folder/services.ts";
import { directiveOf } from "../folder/settings-text.ts";
import { sessionOf } from "../machine-steps.ts";
import { requireMachines } from "../match-folder.ts";
import type { ApplyProcedure, ProcedureContext, ProcedurePlan, Step } from "../procedure.ts";
import { rescueOf, timeText } from "./rescue-steps.ts";

const FILE = `${PLACES.home}/before-flush.rdb`;
/** Both programs take as long as the data needs. */
const PROGRAM_MS = 7 * 24 * 3_600_000;

/** The tools read the backup's directives from these variables. */
function variablesOf({ folder }: ProcedureContext, { settings }: MachineFolder) {
  const directives = settings.lines
    .map(({ name, args }) => [directiveOf(name), args[0] ?? ""] as const)
    .filter(([name]) => /^backup-(s3-|key-file$)/.test(name));
  return {
    ...Object.fromEntries(directives.map(([name, value]) => [toVariable(name), value])),
    DKV_CLI_AUTH: connectionOf(folder).password,
  };
}

function programStep(
  context: ProcedureContext,
  machine: MachineFolder,
  title: string,
  words: readonly string[],
): Step {
  const options = { user: "dkv", variables: variablesOf(context, machine), limitMs: PROGRAM_MS };
  return {
    title: `${machine.host}: ${title}`,
    async run() {
      const { status, stdout, stderr } = await sessionOf(context, machine).run(words, options);
      const output = `${stdout}${stderr}`.trim();
      if (status !== 0) throw new ToolError(output, { exitCode: EXIT_FAILED });
      for (const line of output.split("\n").filter(Boolean)) context.site.say(`    ${line}`);
    },
  };
}

function targetWords({ endpoint, settings }: MachineFolder): string[] {
  const authority = settings.get("tls-ca-cert-file");
  const tls = ["--tls", ...(authority ? ["--cacert", authority] : [])];
  return ["-h", endpoint.host, "-p", `${endpoint.port}`, ...(endpoint.isTls ? tls : [])];
}

/** A file for Redis 7.4 lacks the producers of streams. Earlier versions have none, and write no later file. */
function readerOf({ states }: ProcedureContext): string {
  const all = [...states.values()].flatMap(({ services }) => [...services.values()]);
  return all.some(({ format = 0 }) => format >= REDIS8_FORMAT) ? "redis-8.6" : "redis-7.4";
}

async function plan(context: ProcedureContext): Promise<ProcedurePlan> {
  const { folder, cluster, debian, site } = context;
  if (debian !== undefined)
    throw new ToolError("--undo-flush installs no package", { hint: "Upgrade first." });
  requireMachines(context);
  const machine = folder.machinesWith("node")[0]!;
  const place = machine.settings.get("backup-to");
  if (!place)
    throw new ToolError(`${machine.path}/dkv.conf has no backup-to`, {
      hint: "Without a backup, only an export from before the flush has the keys.",
    });
  const rescue = rescueOf(context, machine);
  const history = (await rescue.describe()).member?.clusterId;
  if (history === undefined || !(await cluster.look()).isServing)
    throw new ToolError(`the cluster does not serve on ${machine.host}`, {
      hint: "Run dkv cluster apply first, or use --restore --before-flush.",
    });
  // A backup that lacks the last flush would give the keys of an earlier one.
  const problems = await cluster.save();
  if (problems.length > 0)
    throw new ToolError(`the backup may lack the flush: ${problems.join(" ")}`, {
      hint: "Fix the backup first: dkv cluster status says how.",
    });
  const moment = ["--before-flush", "--history", history];
  const found = await rescue.planRestore({ options: moment, zone: site.system.timeZone() });
  const exporting = [
    PROGRAM,
    "export",
    place,
    FILE,
    "--for",
    readerOf(context),
    "--quiet",
    ...moment,
  ];
  const importing = [PROGRAM, "import", FILE, "--keep-existing", ...targetWords(machine)];
  return {
    notes: [
      `This brings back the keys of ${timeText(found.plan.momentMs)}, before the last flush. Keys that exist stay as they are, and the cluster serves meanwhile.`,
    ],
    steps: [
      programStep(context, machine, `export that moment to ${FILE}`, exporting),
      programStep(context, machine, "import the keys", importing),
      programStep(context, machine, "delete the file", ["rm", "-f", FILE]),
    ],
  };
}

export const UNDO_FLUSH: ApplyProcedure = {
  name: "undo-flush",
  options: () => [
    new Option(
      "--undo-flush",
      "bring back the keys of the last FLUSHALL or FLUSHDB from the backup, and keep later writes",
    ),
  ],
  plan,
};
