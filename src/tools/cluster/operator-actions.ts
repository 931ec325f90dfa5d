/** What `cluster failover`, `cluster stop` and `cluster forget` do. */
import { type Clock, sleep } from "../../base/clock.ts";
import { setsStoppedBy } from "../../health/sparing.ts";
import { infoFields } from "../client/reply-value.ts";
import { errorOf } from "../client/resp-client.ts";
import type { ToolEnvironment } from "../environment.ts";
import { EXIT_FAILED, EXIT_NOT_DONE, ToolError } from "../tool-error.ts";
import { findNode, nodeName } from "./cluster-names.ts";
import {
  allNodes,
  type ClusterPicture,
  type ClusterPoller,
  type NodePicture,
  requireInfo,
  servesAsWriter,
} from "./cluster-poller.ts";
import { observationOf } from "./picture-findings.ts";

const POLL_MS = 20;
const WHOLE_ID = /^[0-9a-f]{40}$/;

export interface FailoverOptions {
  readonly environment: ToolEnvironment;
  readonly timeoutMs: number;
}

/** What is to be printed once the node is the writer. */
export async function failOver(
  poller: ClusterPoller,
  name: string,
  { environment, timeoutMs }: FailoverOptions,
): Promise<string> {
  const { clock } = environment;
  const picture = await poller.take();
  const node = findNode(picture, name);
  if (node.role === "writer") {
    const set = picture.sets.find(({ nodes }) => nodes.includes(node))!;
    const replicas = set.nodes.filter((each) => each !== node).map((each) => `  ${nodeName(each)}`);
    throw new ToolError(`${nodeName(node)} is the primary of its set already`, {
      hint: `Name the replica that is to be the primary:\n${replicas.join("\n")}`,
    });
  }
  const client = await poller.clientOf(node);
  const startMs = clock.monotonicMs();
  const error = errorOf(await client.request(["CLUSTER", "FAILOVER"], timeoutMs));
  if (error !== undefined)
    throw new ToolError(`${nodeName(node)} refuses: ${error}`, { exitCode: EXIT_FAILED });
  const leftMs = () => Math.max(1, timeoutMs - (clock.monotonicMs() - startMs));
  while (!(await isWriter(poller, node, leftMs()))) {
    if (clock.monotonicMs() - startMs > timeoutMs) {
      throw new ToolError(`${nodeName(node)} is not the primary after ${timeoutMs / 1000} s`, {
        hint: "It may still become so: look with `cluster status`. A replica that lags far behind does not take over.",
        exitCode: EXIT_FAILED,
      });
    }
    await pause(clock);
  }
  const took = Math.round(clock.monotonicMs() - startMs);
  return `${nodeName(node)} is the primary of its set now (${took} ms)\n`;
}

function pause(clock: Clock): Promise<void> {
  return sleep(clock, POLL_MS);
}

async function isWriter(
  poller: ClusterPoller,
  node: NodePicture,
  limitMs: number,
): Promise<boolean> {
  const client = await poller.clientOf(node);
  const reply = await client.request(["INFO", "replication", "dkv"], limitMs);
  return servesAsWriter(infoFields(`${reply}`));
}

/** Throws ToolError if the node's set needs it. A learner counts for no quorum, so it can always go. */
function requireSpared(picture: ClusterPicture, node: NodePicture): void {
  const own = observationOf(picture).sets.filter(({ nodes }) =>
    nodes.some(({ id, role }) => id === node.id && role !== "learner"),
  );
  const [reason] = setsStoppedBy(own, new Set([node.id]), "stop");
  if (reason === undefined) return;
  throw new ToolError(`the cluster cannot spare ${nodeName(node)}`, {
    hint: `${reason}\nBring the other nodes back first: \`cluster check\` says how. To stop it anyway, add --force.`,
    exitCode: EXIT_FAILED,
  });
}

/** What is to be printed once the node has ended, as by SIGTERM: it hands its role over first. */
export async function stop(
  poller: ClusterPoller,
  name: string,
  isForced: boolean,
): Promise<string> {
  const picture = await poller.take();
  const node = findNode(picture, name);
  const client = await poller.clientOf(node);
  if (!isForced) requireSpared(picture, node);
  const error = await client.request(["SHUTDOWN"]).then(errorOf, (problem) => {
    // The end of the connection is the answer.
    if (!(problem instanceof ToolError)) throw problem;
  });
  if (error === undefined) return `${nodeName(node)} has stopped\n`;
  throw new ToolError(`${nodeName(node)} refuses: ${error}`, { exitCode: EXIT_FAILED });
}

/** What is to be printed once the cluster has forgotten the node. */
export async function forget(poller: ClusterPoller, name: string): Promise<string> {
  const picture = await poller.take();
  requireInfo(picture, EXIT_NOT_DONE);
  // A spare is in no set, and so in no picture.
  const node = WHOLE_ID.test(name) ? undefined : findNode(picture, name);
  if (node?.isReachable === true) {
    throw new ToolError(`${nodeName(node)} still runs`, {
      hint: "Stop it first (`cluster stop` hands its role over), then forget it.",
      exitCode: EXIT_FAILED,
    });
  }
  const other = allNodes(picture).find(({ isReachable }) => isReachable);
  if (other === undefined) throw new ToolError("no node answers");
  const client = await poller.clientOf(other);
  const shown = node === undefined ? name : nodeName(node);
  const error = errorOf(await client.request(["CLUSTER", "FORGET", node?.id ?? name]));
  if (error === undefined) return `${shown} is forgotten\n`;
  throw new ToolError(`the cluster does not forget ${shown}: ${error}`, { exitCode: EXIT_FAILED });
}
