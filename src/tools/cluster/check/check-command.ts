/** `cluster check`: its options, the wait for a passed check, and its output. */
import { type Command, InvalidArgumentError, Option } from "commander";
import { sleep } from "../../../base/clock.ts";
import { parseDuration } from "../../../base/text/duration.ts";
import { durationText } from "../../../base/text/figures.ts";
import { SupportBundle } from "../../bundle/support-bundle.ts";
import {
  addConnectionOptions,
  addressesOf,
  type ConnectionFlags,
} from "../../client/connection-options.ts";
import type { ToolEnvironment } from "../../environment.ts";
import type { MachineChecker } from "../../setup/machine-findings.ts";
import { type Style, styleFor } from "../../terminal/text-table.ts";
import { EXIT_FAILED, EXIT_OK, ToolError } from "../../tool-error.ts";
import { askedNodes, type ClusterPoller, withPoller } from "../cluster-poller.ts";
import { findingsText, printable } from "../picture-findings.ts";
import { tooOldLines } from "../way-back.ts";
import { judgeMachine, printMachine } from "./local-check.ts";
import { type CheckVerdict, judge, UnknownMachineError } from "./verdict.ts";

const PAUSE_MS = 2000;
/** No wait fixes these. */
const REFUSED_LOGIN = /\b(NOAUTH|WRONGPASS|NOPERM)\b/;

interface CheckFlags extends ConnectionFlags {
  /** In milliseconds. */
  readonly wait?: number;
  readonly without?: string;
  readonly json?: boolean;
  /** True: the installed files. */
  readonly local?: string | true;
  readonly bundle?: string;
}

export function durationArgument(text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined) throw new InvalidArgumentError("It must be a time such as 30s or 5m.");
  return ms;
}

export function addCheckCommand(
  cluster: Command,
  environment: ToolEnvironment & MachineChecker,
  keep: (status: number) => void,
): void {
  const { command } = environment;
  const check = addConnectionOptions(cluster.command("check"))
    .description(
      "Has every node run its trials, and prints the findings. Passes only if the cluster can lose any one machine.",
    )
    .option(
      "--wait <duration>",
      "repeat until it passes, at most so long: 30s, 5m",
      durationArgument,
    )
    .option("--without <machine>", "ask only whether it can lose this machine, host or node now")
    .addOption(
      new Option(
        "--local [folder]",
        "instead check this machine's files, ports and mounts: as installed, or with its folder of `cluster init`",
      ).conflicts(["wait", "without", "host", "port", "socket", "uri", "folder"]),
    )
    .option(
      "--bundle <file>",
      "also write a new .tar.gz for support: findings, INFO, settings and logs",
    )
    .option("--json", "the verdict and the findings, as JSON")
    .addHelpText(
      "after",
      `
A cluster without a backup can pass, with a notice. A standalone server, named alone, passes if it has only notices.
--local needs root, but no running node. A bundle has no password, secret, key name or value; it is written also if no node answers.

Exit status: 0 passed, 1 failed, 2 no node answers or wrong arguments.

Examples:
  ${command} cluster check -h db1,db2,db3 --wait 5m
  ${command} cluster check -h db1,db2,db3 --without db2 && ssh db2 sudo reboot
  sudo ${command} cluster check --local
  ${command} cluster check -h db1,db2,db3 --bundle support.tar.gz`,
    );
  check.action(async () =>
    keep((await runCheck(check.opts(), environment)) ? EXIT_OK : EXIT_FAILED),
  );
}

/** Returns true if the check has passed. */
async function runCheck(
  flags: CheckFlags,
  environment: ToolEnvironment & MachineChecker,
): Promise<boolean> {
  const { local, json = false } = flags;
  const folder = local === true ? undefined : local;
  const bundle =
    flags.bundle === undefined ? undefined : new SupportBundle(flags.bundle, environment);
  let machine: ReturnType<typeof judgeMachine> | undefined;
  try {
    if (local === undefined)
      return await withPoller(flags, environment, (poller) =>
        checkCluster(poller, flags, environment, bundle),
      );
    machine = judgeMachine(folder, environment);
    return printMachine(await machine, json, environment);
  } finally {
    if (bundle !== undefined) {
      await bundle.addMachine(folder, machine ?? judgeMachine(folder, environment));
      environment.stderr.write(await bundle.write());
    }
  }
}

async function checkCluster(
  poller: ClusterPoller,
  flags: CheckFlags,
  environment: ToolEnvironment,
  bundle: SupportBundle | undefined,
): Promise<boolean> {
  const { stdout, variables } = environment;
  const judging = judgeUntilPassed(poller, flags, environment);
  if (bundle !== undefined) {
    const picture = (await bundle.addVerdict("findings.json", judging))?.picture;
    const addresses = picture === undefined ? addressesOf(flags) : askedNodes(picture);
    await bundle.addNodes(addresses, (it) => poller.clientOf(it), picture?.isStandalone !== true);
  }
  const verdict = await judging;
  if (flags.json) stdout.write(`${JSON.stringify(verdictJson(verdict), null, 2)}\n`);
  else stdout.write(verdictText(verdict, flags.without, styleFor(stdout, variables)));
  return verdict.isPassed;
}

/** Returns the last verdict. Tells on standard error what it waits for, whenever that changes. */
async function judgeUntilPassed(
  poller: ClusterPoller,
  { wait = 0, without }: CheckFlags,
  { clock, stderr }: ToolEnvironment,
): Promise<CheckVerdict> {
  const startMs = clock.monotonicMs();
  const waitedMs = () => clock.monotonicMs() - startMs;
  for (let told = ""; ; await sleep(clock, Math.max(0, Math.min(PAUSE_MS, wait - waitedMs())))) {
    let obstacle: string;
    try {
      const verdict = await judge(poller, without, clock);
      if (verdict.isPassed || waitedMs() >= wait) return verdict;
      const failing = verdict.findings.filter(({ failsCheck }) => failsCheck);
      obstacle = [...failing.map(({ title }) => title), ...verdict.objections].join(" ");
    } catch (error) {
      if (!(error instanceof ToolError) || REFUSED_LOGIN.test(error.message)) throw error;
      if (error instanceof UnknownMachineError) throw error;
      // A node that falls silent has given no verdict, though for other tools its request has failed.
      if (waitedMs() >= wait)
        throw new ToolError(error.message, { hint: error.hint, cause: error });
      obstacle = error.message;
    }
    if (obstacle !== told)
      stderr.write(`waiting (${durationText(waitedMs() / 1000)}): ${printable(obstacle)}\n`);
    told = obstacle;
  }
}

function headOf(
  { isPassed, picture }: CheckVerdict,
  without: string | undefined,
  style: Style,
): string {
  const head = `check ${isPassed ? style.good("passed") : style.bad("failed")}`;
  if (picture.isStandalone) return `${head}: a standalone server, which has no replica`;
  if (without !== undefined)
    return `${head}: the cluster ${isPassed ? "continues" : "may not continue"} without ${without}`;
  return `${head}: the cluster ${isPassed ? "can lose any one machine" : "may not survive the loss of a machine"}`;
}

function verdictText(verdict: CheckVerdict, without: string | undefined, style: Style): string {
  const { objections, findings, picture } = verdict;
  const lines = [...objections, ...tooOldLines(picture)];
  return `${[headOf(verdict, without, style), ...lines.map(printable)].join("\n")}\n${findingsText(findings, style)}`;
}

/** The names stay as they are from release to release. */
function verdictJson({ isPassed, picture, findings, objections }: CheckVerdict) {
  return { isPassed, isStandalone: picture.isStandalone, findings, objections };
}
