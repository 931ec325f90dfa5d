/** The routes that all pages of the console share: the session, the nodes, and commands. */
import { z } from "zod";
import { nodesOf, type TopologyNode } from "../../cluster/topology.ts";
import { DKV_VERSION } from "../../commands/shared/version.ts";
import type { ServerContext } from "../../execution/handler.ts";
import { mayUse } from "../../http/access.ts";
import type { ConsoleNode, ConsoleReply, ConsoleSession } from "./answers.ts";
import { bodyOf, type ConsoleCall } from "./call.ts";
import { RUN_MS_MAX } from "./command-runner.ts";

const COMMANDS_MAX = 10_000;
const NODES_MAX = 1024;
/** Each node gets a copy of the command of `run-at`. */
const COPIED_BYTES_MAX = 4096;

export const bytes = z.string().regex(/^[^\u0100-\uffff]*$/, "a character stands for one byte");
export const runOptions = z.object({
  nodeId: z.string().optional(),
  database: z.int().min(0).optional(),
  timeoutMs: z.int().min(1).max(RUN_MS_MAX).optional(),
  stringBytesMax: z.int().min(0).optional(),
  cutFrom: z.int().min(0).optional(),
});
const runBody = runOptions.extend({ commands: z.array(z.array(bytes).min(1)).max(COMMANDS_MAX) });
const runAtBody = runOptions.extend({
  command: z
    .array(bytes)
    .min(1)
    .refine((words) => words.join(" ").length <= COPIED_BYTES_MAX, "the command is too long"),
  nodeIds: z
    .array(z.string())
    .max(NODES_MAX)
    .refine((ids) => new Set(ids).size === ids.length, "a node is named twice"),
});

/** Returns the nodes set by set, each writer first, then the spares. */
function allNodes({ cluster, config, runId }: ServerContext): ConsoleNode[] {
  if (cluster === undefined) {
    const address = `port ${config.get("port") || config.get("tls-port")}`;
    return [{ id: runId, address, setId: null, role: "writer", isDown: false }];
  }
  const { sets, spares, layout } = cluster.topology.value;
  const learners = new Set(layout.sets.flatMap((set) => set.learners.map(({ nodeId }) => nodeId)));
  const view = (node: TopologyNode, setId: string | null, role: ConsoleNode["role"]) => ({
    id: node.id,
    address: `${node.host}:${node.port}`,
    setId,
    role: learners.has(node.id) ? "learner" : role,
    isDown: node.health === "fail",
  });
  return [
    ...sets.flatMap((set) =>
      nodesOf(set).map((node) => view(node, set.id, node === set.writer ? "writer" : "replica")),
    ),
    ...spares.map((node) => view(node, null, "spare")),
  ];
}

const ownId = ({ cluster, runId }: ServerContext): string => cluster?.id ?? runId;

export function session({ context, user, hasDemo }: ConsoleCall): ConsoleSession {
  const mode = context.cluster?.topology.isPlain ? "plain" : context.cluster ? "sharded" : "single";
  const nodeId = ownId(context);
  return {
    user: user.name,
    hasPassword: user !== context.users.newcomer,
    mode,
    databases: mode === "sharded" ? 1 : context.config.get("databases"),
    nodeId,
    address: allNodes(context).find(({ id }) => id === nodeId)?.address ?? nodeId.slice(0, 8),
    version: DKV_VERSION,
    isLoading: context.loading !== undefined || context.store.feeds.sources.isLoading,
    hasDemo,
  };
}

/** A user without the right for CLUSTER NODES gets only this node. */
export function nodes({ context, user }: ConsoleCall): ConsoleNode[] {
  const seesAll = mayUse(context, user, "cluster|nodes");
  return allNodes(context).filter(({ id }) => seesAll || id === ownId(context));
}

export function run(call: ConsoleCall): Promise<ConsoleReply[]> {
  const { commands, ...options } = bodyOf(call, runBody);
  return call.run(commands, options);
}

/** Runs one command at several nodes at once, and returns the reply of each. */
export async function runAt(call: ConsoleCall): Promise<ConsoleReply[]> {
  const { command, nodeIds, ...options } = bodyOf(call, runAtBody);
  const runs = nodeIds.map((nodeId) => call.run([command], { ...options, nodeId }));
  return (await Promise.all(runs)).map(([reply]) => reply ?? null);
}
