/**
 * The routes of the console's actions: hand over, rebalance and drain. All commands run as the user.
 *
 *     action-plan { request }         makes the plan, and changes nothing
 *     action-run { request, mark }    makes the plan again, and runs it only if it still has the mark of the one that was shown
 *
 * No command takes a plan, so the cluster can change between that check and the command. The answer therefore has the moves that
 * have really begun.
 */
import { z } from "zod";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { isUndecided, openMoveOf, shownMoveOf } from "../../base/slots/slot-moves.ts";
import type { TopologyNode } from "../../cluster/topology.ts";
import type {
  ActionCluster,
  ActionMoves,
  ActionNode,
  ActionOutcome,
  ActionPlan,
  ActionRequest,
  HandoverPlan,
} from "./actions-answers.ts";
import { bodyOf, type ConsoleCall, ConsoleError, type ConsoleReply, requireRight } from "./call.ts";

const CONFLICT = 409;
const INFO_MS = 2000;

const id = z.string().regex(/^[0-9a-f]{40}$/);
const planBody = z.object({
  request: z.discriminatedUnion("kind", [
    z.object({ kind: z.literal("handover"), nodeId: id }),
    z.object({ kind: z.literal("rebalance"), weights: z.record(id, z.number()) }),
    z.object({ kind: z.literal("drain"), setId: id }),
  ]),
});
const runBody = planBody.extend({ mark: z.string() });

const errorOf = (reply: ConsoleReply | undefined): string | undefined =>
  typeof reply === "object" && reply !== null && "error" in reply ? reply.error : undefined;

/** Returns the reply. Throws ConsoleError with the server's words if it is an error. */
async function ask(call: ConsoleCall, command: readonly string[], nodeId?: string) {
  const [reply] = await call.run([command], { nodeId });
  const error = errorOf(reply);
  if (error === undefined) return reply;
  throw new ConsoleError(error.startsWith("NOPERM") ? 403 : CONFLICT, error);
}

async function askRows(call: ConsoleCall, command: readonly string[]): Promise<ConsoleReply[]> {
  return (await ask(call, command)) as ConsoleReply[];
}

async function infoOf(call: ConsoleCall, nodeId: string): Promise<ConsoleReply | undefined> {
  return (await call.run([["INFO", "dkv"]], { nodeId, timeoutMs: INFO_MS }))[0];
}

function nodeOf({ id, host, port, health }: TopologyNode): ActionNode {
  return { id, address: `${host}:${port}`, health };
}

export function actionCluster(call: ConsoleCall): ActionCluster {
  requireRight(call, "cluster|nodes");
  const topology = call.context.cluster?.topology;
  if (topology === undefined)
    throw new ConsoleError(CONFLICT, "ERR This instance has cluster support disabled");
  const sets = topology.value.sets.map(({ id, epoch, slots, isDraining, writer, replicas }) => ({
    id,
    epoch,
    slots,
    isDraining,
    writer: writer && nodeOf(writer),
    replicas: replicas
      .toSorted((a, b) => a.host.localeCompare(b.host) || a.port - b.port)
      .map(nodeOf),
  }));
  const firstSlot = ({ slots }: (typeof sets)[number]) => slots[0]?.start ?? SLOT_COUNT;
  return { isPlain: topology.isPlain, sets: sets.sort((a, b) => firstSlot(a) - firstSlot(b)) };
}

export async function actionMoves(call: ConsoleCall): Promise<ActionMoves> {
  const moves = (await askRows(call, ["CLUSTER", "MOVES"])).map(openMoveOf).filter(isUndecided);
  const sources = actionCluster(call).sets.filter(({ id }) =>
    moves.some(({ source }) => source === id),
  );
  const etas = sources.map(async ({ writer }) => {
    const info = writer && (await infoOf(call, writer.id));
    return Number(/^cluster_moves_eta_seconds:(\d+)/m.exec(`${info}`)?.[1]);
  });
  const longest = Math.max(...(await Promise.all(etas)));
  return { moves, etaSeconds: longest >= 0 ? longest : undefined };
}

async function planHandover(call: ConsoleCall, nodeId: string): Promise<HandoverPlan> {
  requireRight(call, "cluster|failover");
  const { sets } = actionCluster(call);
  const set = sets.find(({ replicas }) => replicas.some((each) => each.id === nodeId));
  if (set === undefined)
    throw new ConsoleError(CONFLICT, "ERR this node is not a replica now: choose another one");
  const successor = set.replicas.find((each) => each.id === nodeId)!;
  const info = set.writer && (await infoOf(call, set.writer.id));
  const frames = new RegExp(`id=${nodeId},.*lag_frames=(\\d+)`).exec(`${info}`)?.[1];
  return {
    kind: "handover",
    mark: JSON.stringify([nodeId, successor.health, set.epoch, set.writer?.id]),
    command: ["CLUSTER", "FAILOVER"],
    set,
    successor,
    lag: frames === undefined ? (errorOf(info) ?? "no primary reports it") : Number(frames),
  };
}

async function planOf(call: ConsoleCall, request: ActionRequest): Promise<ActionPlan> {
  if (request.kind === "handover") return await planHandover(call, request.nodeId);
  const { kind } = request;
  const weights = kind === "rebalance" ? request.weights : {};
  const words =
    kind === "drain"
      ? [request.setId]
      : Object.entries(weights).flatMap(([setId, weight]) => ["WEIGHT", setId, `${weight}`]);
  const command = ["CLUSTER", kind.toUpperCase(), ...words];
  const moves = (await askRows(call, [...command, "DRYRUN"])).map(shownMoveOf);
  const { sets } = actionCluster(call);
  const undrainedIds = sets
    .filter(({ id, isDraining }) => isDraining && (weights[id] ?? 0) > 0)
    .map(({ id }) => id);
  const mark = JSON.stringify([command, moves, undrainedIds]);
  return { kind, mark, command, moves, undrainedIds, sets };
}

export function actionPlan(call: ConsoleCall): Promise<ActionPlan> {
  return planOf(call, bodyOf(call, planBody).request);
}

export async function actionRun(call: ConsoleCall): Promise<ActionOutcome> {
  const { request, mark } = bodyOf(call, runBody);
  const plan = await planOf(call, request);
  if (plan.mark !== mark) return { hasBegun: false, plan };
  if (plan.kind === "handover") {
    await ask(call, plan.command, plan.successor.id);
    return { hasBegun: true, plan };
  }
  const moves = (await askRows(call, plan.command)).map(shownMoveOf);
  return { hasBegun: true, plan: { ...plan, moves } };
}
