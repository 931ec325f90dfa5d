/** `cluster mode`: shows the mode of a cluster, and changes it. */

import { Argument, type Command } from "commander";
import type { SlotHash } from "../../base/slots/slot.ts";
import { addConnectionOptions, type ConnectionFlags } from "../client/connection-options.ts";
import { errorOf } from "../client/resp-client.ts";
import type { ToolEnvironment } from "../environment.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import { nodeName, writerOf } from "./cluster-names.ts";
import {
  allNodes,
  type ClusterPicture,
  type ClusterPoller,
  hasAnswered,
  requireInfo,
  withPoller,
} from "./cluster-poller.ts";
import { findDistantRules } from "./distant-rules.ts";

/** The writer counts its keys twice. */
const CHANGE_MS = 600_000;

interface ModeFlags extends ConnectionFlags {
  readonly json?: boolean;
  readonly force?: boolean;
}

export function addModeCommand(cluster: Command, environment: ToolEnvironment): void {
  const { command, stdout } = environment;
  const mode = addConnectionOptions(cluster.command("mode"))
    .description("Shows whether the cluster is plain or sharded, or changes that. No data moves.")
    .addArgument(new Argument("[mode]", "the new mode").choices(["plain", "sharded"]))
    .option(
      "--force",
      "change to sharded although clients have sent commands that it refuses, or rules of time series stop",
    )
    .option("--json", "the mode and the counts of such commands, as JSON")
    .addHelpText(
      "after",
      `
plain: one replica set, and each node looks like a Redis by itself. It needs one set, and no moves.
sharded: clients see Redis Cluster, and more sets can be formed. It needs all keys in database 0.
With a change, every node closes its clients.

Examples:
  ${command} cluster mode -p 7000
  ${command} cluster mode -p 7000 sharded`,
    );
  mode.action(async (wanted: string | undefined) => {
    const flags = mode.opts<ModeFlags>();
    await withPoller(flags, environment, async (poller) => {
      const picture = await poller.take();
      const obstacles = obstaclesOf(picture);
      const current = picture.mode;
      if (wanted !== undefined && wanted !== current) {
        if (wanted === "sharded") await requireShardable(poller, picture, flags, environment);
        await changeMode(poller, picture, wanted);
      }
      const json = JSON.stringify({ mode: wanted ?? current, ...obstacles }, null, 2);
      stdout.write(`${flags.json === true ? json : report(picture, wanted, obstacles)}\n`);
    });
  });
}

interface Obstacles {
  readonly crossSlotCommands: number;
  readonly otherDatabaseCommands: number;
}

/** Sums over all nodes, since each counts what it has run as the writer. */
function obstaclesOf(picture: ClusterPicture): Obstacles {
  const sum = (field: string) =>
    allNodes(picture).reduce((total, { info }) => total + Number(info.get(field) ?? 0), 0);
  return {
    crossSlotCommands: sum("cluster_cross_slot_commands"),
    otherDatabaseCommands: sum("cluster_other_database_commands"),
  };
}

function obstaclesText({ crossSlotCommands, otherDatabaseCommands }: Obstacles): string {
  return `commands that a sharded cluster would refuse: ${crossSlotCommands} with keys of several slots, ${otherDatabaseCommands} with another database than 0`;
}

/** Returns undefined if the counts include those of the writer, or if there is no set yet. */
function whyUncounted({ sets: [set] }: ClusterPicture): string | undefined {
  if (set === undefined || writerOf(set)?.isReachable === true) return undefined;
  const problem = writerOf(set)?.problem;
  if (problem !== undefined) return `the primary refuses its counts: ${problem}`;
  return "the primary did not answer, so its counts are missing";
}

function refuseObstacles(picture: ClusterPicture, obstacles: Obstacles): void {
  requireInfo(picture);
  const uncounted = whyUncounted(picture);
  if (uncounted !== undefined)
    throw new ToolError(uncounted, {
      hint: "Run this where the addresses of `cluster status` can be reached. Or use --force.",
      exitCode: EXIT_FAILED,
    });
  if (obstacles.crossSlotCommands + obstacles.otherDatabaseCommands === 0) return;
  throw new ToolError(`clients have sent ${obstaclesText(obstacles)}`, {
    hint: "Change the clients, send CONFIG RESETSTAT to each node, and look again with `cluster mode`. Or use --force.",
    exitCode: EXIT_FAILED,
  });
}

/** Throws ToolError if clients or rules of time series need a plain cluster, unless the change is forced. */
export async function requireShardable(
  poller: ClusterPoller,
  picture: ClusterPicture,
  flags: Pick<ModeFlags, "force">,
  environment: ToolEnvironment,
): Promise<void> {
  if (flags.force !== true) refuseObstacles(picture, obstaclesOf(picture));
  await checkRules(poller, picture, flags, environment);
}

/** Refuses the change if it would stop rules. With --force it only names them. */
async function checkRules(
  poller: ClusterPoller,
  { sets: [set] }: ClusterPicture,
  { force }: Pick<ModeFlags, "force">,
  { stderr }: ToolEnvironment,
): Promise<void> {
  const writer = set && writerOf(set);
  if (writer === undefined || !hasAnswered(writer)) return;
  const hash = writer.info.get("slot_hash") as SlotHash;
  const { count, named, problem } = writer.isReachable
    ? await findDistantRules(await poller.clientOf(writer), hash)
    : { count: 0, named: [], problem: writer.problem };
  if (problem !== undefined)
    stderr.write(`not all rules of time series were checked: ${problem}\n`);
  if (count === 0) return;
  const more = count > named.length ? `, and ${count - named.length} more` : "";
  const text = `a sharded cluster stops the rules of time series between two slots: ${named.join(", ")}${more}`;
  if (force !== true)
    throw new ToolError(text, {
      hint: "RENAME the keys of each rule to one {tag}. Or use --force.",
      exitCode: EXIT_FAILED,
    });
  stderr.write(`${text}\n`);
}

export async function changeMode(
  poller: ClusterPoller,
  picture: ClusterPicture,
  mode: string,
): Promise<void> {
  const words = ["CLUSTER", "MODE", mode.toUpperCase()];
  const writer = picture.sets.length === 1 ? writerOf(picture.sets[0]!) : undefined;
  const older = allNodes(picture).find(({ info }) => info.size > 0 && !info.has("cluster_mode"));
  if (older !== undefined)
    throw new ToolError(
      `${nodeName(older)} runs dkv ${older.info.get("dkv_version")}, which has no plain mode`,
      {
        hint: "Upgrade all nodes first.",
        exitCode: EXIT_FAILED,
      },
    );
  const reply =
    writer !== undefined && hasAnswered(writer)
      ? await (await poller.clientOf(writer)).request(words, CHANGE_MS)
      : await poller.ask(words);
  const error = errorOf(reply);
  if (error !== undefined)
    throw new ToolError(`the cluster answers: ${error}`, { exitCode: EXIT_FAILED });
}

function report(picture: ClusterPicture, wanted: string | undefined, obstacles: Obstacles): string {
  const before = picture.mode;
  const counts = whyUncounted(picture) ?? obstaclesText(obstacles);
  if (wanted === undefined) return before === "plain" ? `plain\n${counts}` : before;
  if (wanted === before) return `the cluster is ${wanted} already`;
  return `the cluster is ${wanted} now: its nodes close their clients`;
}
