/** The decision of `dkv cluster recover` as text and as JSON. */
import { modeOf } from "../../cluster/coordination/documents.ts";
import type {
  RecoveryDecision,
  RecoveryPlan,
  RefusedRecovery,
} from "../../cluster/recovery/plan.ts";
import type { NodeLife } from "../../cluster/replication/quorum.ts";
import { formatAddress } from "../../tools/client/resp-client.ts";
import { shortId } from "../../tools/cluster/cluster-names.ts";
import { spansJson, spansText } from "../../tools/cluster/slot-spans.ts";
import { type Style, textTable } from "../../tools/terminal/text-table.ts";
import type { NodeSurvey } from "./recover-nodes.ts";

export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

export function surveyText({ found, silent }: NodeSurvey, style: Style): string {
  const lines = silent.map(
    ({ id, error }) => `${style.warn("no report")} from ${shortId(id ?? "")}: ${error.message}\n`,
  );
  return `${counted(found.length, "node")} of cluster ${found[0]!.report.clusterId} reported\n${lines.join("")}`;
}

export function planText(plan: RecoveryPlan, { found }: NodeSurvey, style: Style): string {
  const { cluster, sets, users, moves, losses, notes } = plan;
  const nodes = new Map(found.map((node) => [node.report.node.id, node]));
  const rows = sets.flatMap(({ id, slots, isDraining, writer, members, learners }) =>
    [...members, ...learners].map(({ nodeId }, at) => {
      const { address, report } = nodes.get(nodeId)!;
      const owned = `${slots.length === 0 ? "none" : spansText(slots)}${isDraining ? " draining" : ""}`;
      const role = at < members.length ? "member" : "learner";
      return [
        ...(at === 0 ? [shortId(id), owned] : ["", ""]),
        ...[shortId(nodeId), formatAddress(address), nodeId === writer ? "best log" : role],
        ...[`${report.last.epoch}`, `${report.last.index}`],
      ];
    }),
  );
  const facts = [
    `${modeOf(cluster)} mode`,
    cluster.slotHash ?? "crc32",
    counted(sets.length, "replica set"),
    `${counted(found.length - rows.length, "node")} in no set`,
    counted(users?.users.length ?? 0, "stored user"),
  ];
  const verdict =
    losses.length === 0
      ? [style.good("Every answered write is kept.")]
      : losses.map((loss) => `${style.bad("LOSS")}: ${loss}.`);
  const lines = [
    ...moves.map(
      ({ slots, owner }) =>
        `The move of slots ${spansText(slots)} ends: they belong to set ${shortId(owner)}.`,
    ),
    ...notes,
    ...verdict,
  ];
  const heads = ["SET", "SLOTS", "NODE", "ADDRESS", "AS", ">EPOCH", ">LAST FRAME"];
  return `${facts.join(", ")}\n\n${textTable(heads, rows, style)}\n${lines.join("\n")}\n`;
}

export function refusalText({ refusals }: RefusedRecovery): string {
  return refusals.map(({ problem, advice }) => `dkv: ${problem}\n${advice}\n`).join("");
}

export function decisionJson(decision: RecoveryDecision, { found, silent }: NodeSurvey) {
  const nodes = {
    reported: found.map(({ address, report: { node, setId, last } }) => ({
      id: node.id,
      address: formatAddress(address),
      setId,
      last,
    })),
    silent: silent.map(({ id, address, error }) => ({
      id: id ?? null,
      address: formatAddress(address),
      error: error.message,
    })),
  };
  if (decision.kind === "refused") return { nodes, refusals: decision.refusals };
  const { cluster, sets, users, moves, losses, notes } = decision;
  const ids = (lives: readonly NodeLife[]) => lives.map(({ nodeId }) => nodeId);
  const plan = {
    clusterId: cluster.id,
    mode: modeOf(cluster),
    sets: sets.map(({ id, slots, members, learners }) => ({
      id,
      slots: spansJson(slots),
      members: ids(members),
      learners: ids(learners),
    })),
    users: users?.users.length ?? 0,
    moves: moves.map(({ slots, owner }) => ({ slots: spansJson(slots), owner })),
    losses,
    notes,
  };
  return { nodes, plan };
}
