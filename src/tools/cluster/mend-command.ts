/**
 * `cluster mend`: shows a plan (mend-plan.ts), and carries it out one step at a time.
 *
 * The tool only asks and waits. The nodes check each request against the documents, and the writer alone changes the members. So a
 * run that is interrupted, or two at once, endanger no write. Each step is planned again from the cluster as it is then.
 */

import { type Command, Option } from "commander";
import { sleep } from "../../base/clock.ts";
import { domainName } from "../../base/placement/failure-domains.ts";
import type { ReportedLayout, ReportedPlace } from "../../base/reports/layout-report.ts";
import { bytesText } from "../../base/text/figures.ts";
import type { Words } from "../../resp/request-encoder.ts";
import { askLayout } from "../client/cluster-map.ts";
import {
  addConnectionOptions,
  type ConnectionFlags,
  integerArgument,
} from "../client/connection-options.ts";
import { infoFields, textOf } from "../client/reply-value.ts";
import { errorOf, formatAddress } from "../client/resp-client.ts";
import type { ToolEnvironment } from "../environment.ts";
import { askAgreement, canAsk } from "../terminal/agreement.ts";
import { ProgressLine } from "../terminal/progress-line.ts";
import { EXIT_FAILED, EXIT_NOT_DONE, EXIT_OK, ToolError } from "../tool-error.ts";
import { shortId } from "./cluster-names.ts";
import { type ClusterPoller, withPoller } from "./cluster-poller.ts";
import { firstMendStep, type MendStep, type MendWish, planMend } from "./mend-plan.ts";
import { adviceFor, gravestRisks } from "./risk-report.ts";

interface MendFlags extends ConnectionFlags {
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly json?: boolean;
  readonly keepPrimaries?: boolean;
  readonly timeout: number;
}

const POLL_MS = 200;
const NODE_MS = 10_000;
const TIMEOUT_SECONDS = 120;
const TIMEOUT_SECONDS_MAX = 86_400;
const CONTINUE = "Run `cluster mend` again to continue.";

export function addMendCommand(
  cluster: Command,
  environment: ToolEnvironment,
  keep: (status: number) => void,
): void {
  const { command } = environment;
  const mend = addConnectionOptions(cluster.command("mend"))
    .description(
      "Spreads the replica sets that one failure would stop over zones and machines, with spares.",
    )
    .option("-n, --dry-run", "print the plan, and do nothing")
    .option("-y, --yes", "do not ask")
    .option("--keep-primaries", "do not spread the primaries over zones and machines")
    .addOption(new Option("--keep-writers").implies({ keepPrimaries: true }).hideHelp())
    .option(
      "-t, --timeout <seconds>",
      "to wait for a step that makes no progress",
      integerArgument(1, TIMEOUT_SECONDS_MAX),
      TIMEOUT_SECONDS,
    )
    .option("--json", "steps and the sets that stay at risk as JSON, without progress")
    .addHelpText(
      "after",
      `
A spare copies a set's data, and takes the place of a member that shares a zone or machine with another. That member, and
any other learner that a complete set does not need, removes its data and restarts as a spare. So one spare can mend many
sets. No set has fewer copies meanwhile, and clients are served. After Ctrl-C, the same command continues.

The plan is printed first. On a terminal you are asked whether to continue; elsewhere, and with --json, it needs --yes.
Exit status: 0 no set is at risk (with --dry-run: none would be), 1 some stay so or the run has stopped, 2 nothing was done.

Examples:
  ${command} cluster mend -p 7000 --dry-run
  ${command} cluster mend -p 7000 --yes --keep-primaries`,
    );
  mend.action(async () => {
    const flags = mend.opts<MendFlags>();
    const run = (poller: ClusterPoller) => new MendRun(poller, environment, flags).run();
    keep(await withPoller(flags, environment, run));
  });
}

function placeText(node: ReportedPlace): string {
  const kind = node.zone === "" ? "machine" : "zone";
  return `${formatAddress(node)} (${kind} ${domainName(node, kind)})`;
}

function stepText(step: MendStep): string {
  const head = `set ${shortId(step.setId)}: ${placeText(step.node)}`;
  if (step.kind === "release") return `${head} removes its copy and restarts as a spare`;
  const verb = step.kind === "swap" ? "replaces" : "takes the primary role from";
  return `${head} ${verb} ${placeText(step.from)}`;
}

function stepJson(step: MendStep) {
  const nodeJson = ({ id, host, port, zone, machine }: ReportedPlace) => ({
    id,
    host,
    port,
    zone,
    machine,
  });
  const from = step.kind === "release" ? null : nodeJson(step.from);
  return { kind: step.kind, set: step.setId, node: nodeJson(step.node), from };
}

function sparesIn({ sets, nodes }: ReportedLayout): ReportedPlace[] {
  const listed = sets.flatMap(({ members, learners }) => [...members, ...learners]);
  const ids = new Set(listed.map(({ nodeId }) => nodeId));
  return [...nodes.values()].filter(({ id, isPresent }) => isPresent && !ids.has(id));
}

function isDone({ kind, setId, node }: MendStep, { sets, nodes }: ReportedLayout): boolean {
  const set = sets.find(({ id }) => id === setId);
  if (set === undefined) return true;
  if (kind === "handover") return set.writer === node.id;
  if (kind === "swap") return set.members.some(({ nodeId }) => nodeId === node.id);
  // A node that starts shows itself before it has announced its zone.
  const wanted = [formatAddress(node), node.zone].join();
  return [...nodes.values()]
    .filter(({ id, isPresent }) => isPresent && id !== node.id)
    .some((each) => [formatAddress(each), each.zone].join() === wanted);
}

class MendRun {
  readonly #poller: ClusterPoller;
  readonly #environment: ToolEnvironment;
  readonly #flags: MendFlags;
  #isInterrupted = false;
  /** The spares that cannot join a set, each with the reason. */
  #unfit: string[] = [];

  constructor(poller: ClusterPoller, environment: ToolEnvironment, flags: MendFlags) {
    this.#poller = poller;
    this.#environment = environment;
    this.#flags = flags;
  }

  /** Returns the exit status. */
  async run(): Promise<number> {
    const { dryRun, yes, json } = this.#flags;
    const layout = await this.#layout();
    const { steps, outcome } = planMend(layout, await this.#wish(layout));
    for (const [at, step] of steps.entries()) this.#say(`${at + 1}. ${stepText(step)}`);
    if (dryRun === true || steps.length === 0) return this.#end("planned", steps, outcome);
    const isAsked = yes !== true && json !== true && canAsk(this.#environment);
    if (yes !== true && !isAsked)
      throw new ToolError("nothing was changed: the plan needs your agreement", {
        hint: "To carry it out, add --yes.",
      });
    if (isAsked && !(await askAgreement(this.#environment, "Carry this out?"))) {
      this.#say("Nothing has changed.");
      return EXIT_NOT_DONE;
    }
    const restore = this.#environment.onInterrupt(() => {
      this.#isInterrupted = true;
    });
    try {
      return await this.#carryOut(layout, steps.length);
    } finally {
      restore();
    }
  }

  async #carryOut(first: ReportedLayout, plannedCount: number): Promise<number> {
    const done: MendStep[] = [];
    let layout = first;
    for (;;) {
      const step = firstMendStep(layout, await this.#wish(layout));
      if (step === undefined) return this.#end("done", done, layout);
      // Twice the plan leaves room for a failover or two, and ends a run against another that undoes it.
      if (this.#isInterrupted || done.length >= 2 * plannedCount) break;
      await this.#begin(step, layout);
      const title = `step ${done.length + 1} of ${Math.max(plannedCount, done.length + 1)}`;
      layout = await this.#follow(step, title);
      if (!isDone(step, layout)) break;
      done.push(step);
      this.#say(`${title} done: ${stepText(step)}`);
    }
    return this.#end("stopped", done, layout);
  }

  async #begin({ kind, setId, node }: MendStep, layout: ReportedLayout): Promise<void> {
    const isLearner = kind === "swap" && !sparesIn(layout).includes(node);
    if (isLearner) return;
    const words = { release: ["LEAVE"], swap: ["JOIN", setId], handover: ["FAILOVER"] }[kind];
    const problem = await this.#tell(node, ["CLUSTER", ...words]);
    if (problem === undefined) return;
    throw new ToolError(`${formatAddress(node)}: ${problem}`, {
      hint: `\`cluster status\` shows the state of the nodes. ${CONTINUE}`,
      exitCode: EXIT_FAILED,
    });
  }

  /** Returns the layout when the step is done, or at Ctrl-C. Throws ToolError if the step makes no progress. */
  async #follow(step: MendStep, title: string): Promise<ReportedLayout> {
    const { clock } = this.#environment;
    const { timeout, json } = this.#flags;
    const line = new ProgressLine(this.#environment, title);
    let last = { mark: "", atMs: clock.monotonicMs() };
    try {
      for (;;) {
        // The node that is asked may be the one that restarts.
        const layout = await unlessSilent(this.#layout());
        if (layout !== undefined && (isDone(step, layout) || this.#isInterrupted)) return layout;
        const { mark, doneBytes, totalBytes, text } = await this.#progressOf(step);
        if (mark !== last.mark) last = { mark, atMs: clock.monotonicMs() };
        if (this.#isInterrupted || clock.monotonicMs() - last.atMs > timeout * 1000)
          throw new ToolError(`${title} has not ended: ${stepText(step)}`, {
            hint: `See the log of ${formatAddress(step.node)}, and of the set's primary. ${CONTINUE}`,
            exitCode: EXIT_FAILED,
          });
        if (json !== true) line.show(doneBytes, totalBytes, () => text);
        await sleep(clock, POLL_MS);
      }
    } finally {
      line.clear();
    }
  }

  /** `mark` changes while the node copies data. */
  async #progressOf({ kind, node }: MendStep) {
    const none = { mark: "", doneBytes: 0, totalBytes: 0, text: `waiting for ${placeText(node)}` };
    const reply = kind === "swap" && (await unlessSilent(this.#ask(node, ["INFO", "dkv"])));
    if (!reply || errorOf(reply) !== undefined) return none;
    const info = infoFields(textOf(reply));
    const copy = info.get("cluster_checkpoint_from") ?? "";
    const [, doneBytes = 0, totalBytes = 0] =
      /done_bytes=(\d+),bytes=(\d+)/.exec(copy)?.map(Number) ?? [];
    const text = totalBytes > 0 ? `copying ${bytesText(totalBytes)}` : "catching up with the log";
    return { mark: `${copy} ${info.get("cluster_durable_frame")}`, doneBytes, totalBytes, text };
  }

  async #layout(): Promise<ReportedLayout> {
    const layout = await askLayout((words) => this.#poller.ask(words));
    if (typeof layout !== "string") return layout;
    throw new ToolError(`the node does not show the places of the cluster: ${layout}`, {
      hint: "Ask a node of a cluster, as a user that may send CLUSTER SHOW.",
    });
  }

  async #wish(layout: ReportedLayout): Promise<MendWish> {
    const [set] = layout.sets;
    const spares = set === undefined ? [] : sparesIn(layout);
    const problems = await Promise.all(
      spares.map((spare) => this.#tell(spare, ["CLUSTER", "JOIN", set!.id, "DRYRUN"])),
    );
    this.#unfit = spares.flatMap((spare, at) =>
      problems[at] === undefined ? [] : `${placeText(spare)} is not used: ${problems[at]}`,
    );
    return {
      spareIds: spares.filter((_, at) => problems[at] === undefined).map(({ id }) => id),
      keepsWriters: this.#flags.keepPrimaries === true,
    };
  }

  async #ask(node: ReportedPlace, words: Words): Promise<Buffer> {
    return await (await this.#poller.clientOf(node)).request(words, NODE_MS);
  }

  /** Returns the error that the node replies. A node that is starting, or has to ask again, gets a few seconds. */
  async #tell(node: ReportedPlace, words: Words): Promise<string | undefined> {
    const { clock } = this.#environment;
    const endMs = clock.monotonicMs() + NODE_MS;
    for (;;) {
      const reply = await unlessSilent(this.#ask(node, words));
      const problem = reply === undefined ? "it does not answer" : errorOf(reply);
      const mayPass = reply === undefined || /^(TRYAGAIN|LOADING)/.test(problem ?? "");
      if (!mayPass || this.#isInterrupted || clock.monotonicMs() > endMs) return problem;
      await sleep(clock, POLL_MS);
    }
  }

  #say(line: string): void {
    if (this.#flags.json !== true) this.#environment.stdout.write(`${line}\n`);
  }

  #end(
    state: "planned" | "done" | "stopped",
    steps: readonly MendStep[],
    layout: ReportedLayout,
  ): number {
    const atRisk = gravestRisks(layout).map((risk) => ({
      set: risk.setId,
      advice: adviceFor(layout, risk),
    }));
    if (this.#flags.json === true) {
      const report = { state, steps: steps.map(stepJson), atRisk, unusedSpares: this.#unfit };
      this.#environment.stdout.write(`${JSON.stringify(report, null, 2)}\n`);
    }
    if (state === "stopped") {
      this.#say(`Stopped. A node that has begun to copy continues. ${CONTINUE}`);
      return EXIT_FAILED;
    }
    for (const { set, advice } of atRisk) this.#say(`set ${shortId(set)} stays at risk: ${advice}`);
    if (atRisk.length > 0) {
      for (const line of this.#unfit) this.#say(line);
      return EXIT_FAILED;
    }
    const isForecast = state === "planned" && steps.length > 0;
    this.#say(isForecast ? "After that no set is at risk." : "No set is at risk.");
    return EXIT_OK;
  }
}

/** Returns undefined if the node does not answer. */
async function unlessSilent<T>(answer: Promise<T>): Promise<T | undefined> {
  try {
    return await answer;
  } catch (error) {
    if (error instanceof ToolError) return undefined;
    throw error;
  }
}
