/**
 * One round of `cluster check`.
 *
 *     a picture in which no set changes its primary ──► TRIAL at every node that answers ──► a second picture ──► findings, and other objections
 *
 * The check passes only on fresh results: a node that has started or become a primary since the first picture has none.
 */
import { type Clock, sleep } from "../../../base/clock.ts";
import { isTooOld, tooOldText, UPGRADE_ADVICE } from "../../../base/oldest-peer.ts";
import { domainName, domainOf } from "../../../base/placement/failure-domains.ts";
import { findingsOf } from "../../../health/findings.ts";
import { type Absence, changingSets, type Observation } from "../../../health/observation.ts";
import { type Finding, shortSetId } from "../../../health/rule.ts";
import { setsStoppedBy } from "../../../health/sparing.ts";
import { decodeReply, mapOf } from "../../client/reply-value.ts";
import { formatAddress } from "../../client/resp-client.ts";
import { ToolError } from "../../tool-error.ts";
import { isNode } from "../cluster-names.ts";
import {
  type AskedNode,
  askedNodes,
  type ClusterPicture,
  type ClusterPoller,
} from "../cluster-poller.ts";
import { observationOf } from "../picture-findings.ts";

/** A node answers TRIAL after 15 s at the latest. */
const TRIAL_MS_MAX = 25_000;
/** A node reports one change of a primary for 20 s at most. */
const CHANGE_WAIT_MS_MAX = 25_000;
const CHANGE_POLL_MS = 500;

export interface CheckVerdict {
  readonly isPassed: boolean;
  readonly picture: ClusterPicture;
  readonly findings: readonly Finding[];
  /** Reasons to fail that only this check knows: a trial without a result, a change of a primary, or a set that needs the machine of `--without`. */
  readonly objections: readonly string[];
}

/** The cluster has listed its machines, and that of `--without` is not among them. */
export class UnknownMachineError extends ToolError {}

const answering = (picture: ClusterPicture) =>
  askedNodes(picture).filter(({ info }) => info.size > 0);

/** The same while a node's process and its part in the set stay. */
function standingOf({ info }: AskedNode): string {
  return ["run_id", "cluster_role", "cluster_epoch"].map((field) => info.get(field)).join();
}

/** Returns undefined if the node's INFO now has fresh results, or else why not. */
async function runTrials(poller: ClusterPoller, node: AskedNode): Promise<string | undefined> {
  const version = node.info.get("dkv_version") ?? "";
  if (isTooOld(version)) return `runs ${tooOldText(version)}. ${UPGRADE_ADVICE}`;
  try {
    const client = await poller.clientOf(node);
    const reply = decodeReply(await client.request(["TRIAL"], TRIAL_MS_MAX));
    if (reply instanceof Error)
      return `refuses TRIAL: ${reply.message}. The check needs that command, and a user with +trial`;
    const open = [...mapOf(reply)].filter(([, outcome]) => outcome !== "done");
    if (open.length === 0) return undefined;
    return `has not finished its trials: ${open.map(([name]) => name).join(", ")}. Read its log`;
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    return `has not answered TRIAL: ${error.message}. Read its log`;
  }
}

/** Returns the node of that address or id, or all nodes of the machine of that name or host. Throws ToolError if there is none. */
function findAbsence(picture: ClusterPicture, name: string): Absence {
  const nodes = askedNodes(picture).map((node) => {
    const place = picture.layout?.nodes.get(node.id);
    const names = [node.host, ...(place ? [place.machine, domainName(place, "machine")] : [])];
    return { node, names, machine: place?.machine ? domainOf(place, "machine") : node.host };
  });
  const machines = new Set(nodes.filter((it) => it.names.includes(name)).map((it) => it.machine));
  const isMachine = machines.size > 0;
  const named = nodes.filter((it) =>
    isMachine ? machines.has(it.machine) : isNode(it.node, name),
  );
  if (named.length === 0 || (!isMachine && named.length > 1)) {
    const lines = nodes.map(({ node, names }) => `  ${formatAddress(node)}  ${names.at(-1)}`);
    const isListed = picture.isStandalone || (picture.layout?.nodes.size ?? 0) > 0;
    throw new (isListed ? UnknownMachineError : ToolError)(
      `${name} names no machine, and not one node`,
      {
        hint: `Name a machine or its host, or a node by host:port or id:\n${lines.join("\n")}`,
      },
    );
  }
  const kept = new Set(nodes.filter((it) => !named.includes(it)).flatMap(({ names }) => names));
  return {
    nodeIds: new Set(named.map(({ node }) => node.id)),
    hosts: new Set(named.flatMap(({ names }) => names).filter((it) => it !== "" && !kept.has(it))),
  };
}

function objectionsToLoss({ layout }: ClusterPicture, observation: Observation): string[] {
  const { isStandalone, sets, without } = observation;
  if (isStandalone) return without === undefined ? [] : ["A standalone server has no replica."];
  if (layout === undefined)
    return ["The machines of the nodes are not known. The check needs `CLUSTER SHOW PLACES`."];
  return without === undefined ? [] : setsStoppedBy(sets, without.nodeIds, "loss");
}

/** Returns the first picture in which no set changes its primary, or the last one within the time limit. */
async function takeSettled(poller: ClusterPoller, clock: Clock): Promise<ClusterPicture> {
  const endMs = clock.monotonicMs() + CHANGE_WAIT_MS_MAX;
  for (; ; await sleep(clock, CHANGE_POLL_MS)) {
    const picture = await poller.takeAny();
    const isSettled = changingSets(observationOf(picture)).length === 0;
    if (isSettled || clock.monotonicMs() >= endMs) return picture;
  }
}

/** `name` is that of `--without`. Throws ToolError if no node answers, or the name is not known. */
export async function judge(
  poller: ClusterPoller,
  name: string | undefined,
  clock: Clock,
): Promise<CheckVerdict> {
  const absenceIn = (it: ClusterPicture) =>
    name === undefined ? undefined : findAbsence(it, name);
  const counted = (it: ClusterPicture) => {
    const absence = absenceIn(it);
    return answering(it).filter(({ id }) => !absence?.nodeIds.has(id));
  };
  const tried = counted(await takeSettled(poller, clock)).map(
    async (node) => [standingOf(node), await runTrials(poller, node)] as const,
  );
  const problems = new Map(await Promise.all(tried));
  const picture = await poller.takeAny();
  const nodes = counted(picture);
  const stale = nodes.flatMap((node) => {
    const problem = problems.has(standingOf(node))
      ? problems.get(standingOf(node))
      : "has started, or changed its role, during the check. Run it again";
    return problem === undefined ? [] : `Node ${formatAddress(node)} ${problem}.`;
  });
  const observation = { ...observationOf(picture), without: absenceIn(picture) };
  const findings = findingsOf(observation);
  const changes = changingSets(observation).map(
    ({ id }) => `Set ${shortSetId(id)} is changing its primary. Run the check again.`,
  );
  const objections = [...objectionsToLoss(picture, observation), ...changes, ...stale];
  return {
    isPassed: objections.length === 0 && !findings.some(({ failsCheck }) => failsCheck),
    picture,
    findings,
    objections,
  };
}
