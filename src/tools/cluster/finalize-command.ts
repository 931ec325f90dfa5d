/** `cluster finalize`: ends an upgrade, and so closes the way back. */

import type { Command } from "commander";
import { sleep } from "../../base/clock.ts";
import { addConnectionOptions, type ConnectionFlags } from "../client/connection-options.ts";
import { errorOf, formatAddress, type RespClient } from "../client/resp-client.ts";
import type { ToolEnvironment } from "../environment.ts";
import { askAgreement, canAsk } from "../terminal/agreement.ts";
import { EXIT_FAILED, EXIT_NOT_DONE, EXIT_OK, ToolError } from "../tool-error.ts";
import { shortId, writerOf } from "./cluster-names.ts";
import {
  type AskedNode,
  allNodes,
  type ClusterPicture,
  type ClusterPoller,
  withPoller,
} from "./cluster-poller.ts";
import {
  formatOf,
  holdersIn,
  latestIn,
  latestOf,
  sinceOf,
  wayBackLines,
  wayBackOf,
  wayBackText,
} from "./way-back.ts";

const FINALIZE_MS = 60_000;
const ABSENCE_MS_MAX = 10_000;
const POLL_MS = 200;
const UNCHANGED = "Nothing has changed.";

export function addFinalizeCommand(
  cluster: Command,
  environment: ToolEnvironment,
  keep: (status: number) => void,
): void {
  const { command } = environment;
  const finalizing = addConnectionOptions(cluster.command("finalize"))
    .description(
      "Ends an upgrade: raises the data to the latest format, which older versions cannot open. Also for a standalone server.",
    )
    .option("-y, --yes", "do not ask")
    .addHelpText(
      "after",
      `
Until then the previous version can start again, and features that need the format are off. All nodes must run, and be upgraded.
Clients are served meanwhile. After an interruption, the same command continues.

On a terminal you are asked whether to continue; elsewhere it needs --yes.
Exit status: 0 finalized, 1 a node is older, is down, refuses or is lost meanwhile, 2 nothing was done.

Example:
  ${command} cluster finalize -p 7000`,
    );
  finalizing.action(async () => {
    const flags = finalizing.opts<ConnectionFlags & { yes?: boolean }>();
    const run = (poller: ClusterPoller) => finalize(poller, environment, flags.yes === true);
    keep(await withPoller(flags, environment, run));
  });
}

function refusal(problem: string, hint: string): ToolError {
  return new ToolError(problem, { hint, exitCode: EXIT_FAILED });
}

/** Returns the primaries. Throws ToolError if a node is older or down, or a set has none. */
function primariesOf(picture: ClusterPicture): readonly AskedNode[] {
  const name = (node: AskedNode) =>
    picture.isStandalone ? "the server" : `node ${shortId(node.id)} (${formatAddress(node)})`;
  // A spare that is gone has no data, and gets none before its upgrade.
  const nodes = [...allNodes(picture), ...picture.others.filter(({ health }) => health !== "fail")];
  const silent = nodes.find(({ info }) => info.size === 0);
  if (silent !== undefined)
    throw refusal(
      `${name(silent)} ${silent.problem === undefined ? "is down" : `refuses: ${silent.problem}`}`,
      "All nodes have to answer. Start it, or run `cluster forget` if it is gone for good.",
    );
  const latest = latestIn(picture);
  const older = nodes.find((node) => latestOf(node) < latest);
  if (older !== undefined)
    throw refusal(`${name(older)} runs dkv ${older.info.get("dkv_version")}`, "Upgrade it first.");
  const writers = picture.isStandalone ? picture.others : picture.sets.map(writerOf);
  if (writers.length === 0 || !writers.every((writer) => writer !== undefined))
    throw refusal("a replica set has no primary", "Try again when `cluster check` passes.");
  return writers;
}

/** Returns the node that an error of FINALIZE calls down. */
function absentIn(error: string | undefined): string | undefined {
  const [, id, address] = /^ERR node (\w+) at (.+) is down: /.exec(error ?? "") ?? [];
  return id && `node ${shortId(id)} (${address})`;
}

/**
 * Returns the primary's error, if it refuses. All nodes have just answered, so one that counts as down will soon be back: a node
 * that was killed and started again does so for a moment, when its former session ends (cluster/node/registration.ts).
 */
async function finalizeAt(
  primary: RespClient,
  { clock, stdout }: ToolEnvironment,
): Promise<string | undefined> {
  const endMs = clock.monotonicMs() + ABSENCE_MS_MAX;
  for (let tries = 0; ; tries++) {
    const error = errorOf(await primary.request(["FINALIZE"], FINALIZE_MS));
    const absent = absentIn(error);
    if (absent === undefined || clock.monotonicMs() > endMs) return error;
    if (tries === 0) stdout.write(`Waiting for ${absent}, which counts as down.\n`);
    await sleep(clock, POLL_MS);
  }
}

function refusalBy(primary: AskedNode, error: string): ToolError {
  const absent = absentIn(error);
  if (absent === undefined)
    return refusal(
      `${formatAddress(primary)} answers: ${error}`,
      "When that is resolved, run this command again.",
    );
  return refusal(
    `${absent} has answered, but ${formatAddress(primary)} counts it as down`,
    "See with `cluster check` whether it has lost ZooKeeper. Then run this command again.",
  );
}

/** Returns a node whose data has the latest format that any node knows. */
function finalizedIn(picture: ClusterPicture): AskedNode | undefined {
  const latest = latestIn(picture);
  return holdersIn(picture).find((node) => formatOf(node) === latest);
}

/** What a run knows about the way back when it fails. */
interface Progress {
  /** A node that has the latest format. */
  finalized: AskedNode | undefined;
  /** The last primary that FINALIZE was sent to. It may have raised its format even if it then refused, or did not answer. */
  asked?: AskedNode;
}

/** Returns undefined if no node answers. */
function lookAgain(poller: ClusterPoller): Promise<ClusterPicture | undefined> {
  return poller.takeAny().catch((error: unknown) => {
    if (!(error instanceof ToolError)) throw error;
    return undefined;
  });
}

/** Returns a sentence if the way back is closed, or may be. */
async function warningOf(poller: ClusterPoller, progress: Progress): Promise<string | undefined> {
  let { finalized, asked } = progress;
  if (finalized === undefined && asked !== undefined) {
    const { id } = asked;
    const picture = await lookAgain(poller);
    finalized = picture && finalizedIn(picture);
    if (picture && holdersIn(picture).some((node) => node.id === id && formatOf(node) > 0))
      asked = undefined;
  }
  if (finalized !== undefined)
    return `The way back to versions before ${sinceOf(finalized)} is closed.`;
  return (
    asked &&
    `The way back may be closed: when ${formatAddress(asked)} answers, see data_oldest_version in its INFO.`
  );
}

/** Returns true if all sets are finalized already, or the operator agrees. */
async function agree(
  picture: ClusterPicture,
  primary: AskedNode,
  environment: ToolEnvironment,
  isAgreed: boolean,
): Promise<boolean> {
  const before = wayBackOf(picture)!;
  if (before.isFinalized) return true;
  const isClosed = finalizedIn(picture) !== undefined;
  const effect = isClosed
    ? "Finalizing brings the other nodes to that format."
    : `Finalizing raises it to format ${latestOf(primary)}. Versions before ${sinceOf(primary)} then refuse the data, and later backups of it.`;
  environment.stdout.write(`${wayBackText(before)}\n${effect}\n`);
  if (!isAgreed && !canAsk(environment))
    throw new ToolError("nothing was changed: finalizing needs your agreement", {
      hint: "To finalize, add --yes.",
    });
  const question = isClosed ? "Continue?" : "Close the way back?";
  return isAgreed || (await askAgreement(environment, question));
}

/** Throws ToolError if one of them fails. */
async function finalizeEach(
  poller: ClusterPoller,
  primaries: readonly AskedNode[],
  environment: ToolEnvironment,
  progress: Progress,
): Promise<void> {
  // A primary may have the format from an interrupted run, without a commit. So each one is asked in any case.
  for (const primary of primaries) {
    let error: string | undefined;
    try {
      const client = await poller.clientOf(primary);
      progress.asked = primary;
      error = await finalizeAt(client, environment);
    } catch (lost) {
      if (!(lost instanceof ToolError)) throw lost;
      throw refusal(lost.message, "The upgrade is not finished: run this command again.");
    }
    if (error !== undefined) throw refusalBy(primary, error);
    progress.finalized = primary;
  }
}

/** Returns the exit status. */
async function finalize(
  poller: ClusterPoller,
  environment: ToolEnvironment,
  isAgreed: boolean,
): Promise<number> {
  const say = (line: string) => environment.stdout.write(`${line}\n`);
  const picture = await poller.takeAny();
  const progress: Progress = { finalized: finalizedIn(picture) };
  try {
    const primaries = primariesOf(picture);
    if (!(await agree(picture, primaries[0]!, environment, isAgreed))) {
      say(UNCHANGED);
      return EXIT_NOT_DONE;
    }
    await finalizeEach(poller, primaries, environment, progress);
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    const warning = await warningOf(poller, progress);
    if (warning === undefined) throw error;
    const { message, hint, exitCode } = error;
    throw new ToolError(message, { hint: `${warning}\n${hint}`, exitCode, cause: error });
  }
  const after = await lookAgain(poller);
  say((after && wayBackLines(after)[0]) ?? "The upgrade is finalized.");
  return EXIT_OK;
}
