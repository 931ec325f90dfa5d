/** Applies the rules of health to a picture of a cluster, and prints the findings. */
import { risksOf } from "../../base/placement/failure-domains.ts";
import { findingsOf } from "../../health/findings.ts";
import { NodeReading } from "../../health/node-reading.ts";
import {
  type Observation,
  type PlacedNode,
  type PlacedSet,
  withAnswers,
} from "../../health/observation.ts";
import type { Finding } from "../../health/rule.ts";
import { reportedTexts } from "../../health/rules/reported.ts";
import { formatAddress } from "../client/resp-client.ts";
import type { Style } from "../terminal/text-table.ts";
import {
  type AskedNode,
  askedNodes,
  type ClusterPicture,
  type SetPicture,
} from "./cluster-poller.ts";

const SILENT =
  "does not answer: it is down, its port is closed, or it has not reached ZooKeeper. Read its log";

function placeNode(
  { layout }: ClusterPicture,
  node: AskedNode,
  part: Pick<PlacedNode, "setId" | "role">,
): PlacedNode {
  const place = layout?.nodes.get(node.id);
  return {
    ...part,
    id: node.id,
    address: formatAddress(node),
    zone: place?.zone ?? "",
    machine: place?.machine ?? "",
    priority: place?.priority,
    version: node.info.get("dkv_version") ?? place?.version ?? "",
    health: node.health === "fail" ? "down" : "up",
  };
}

/** Without a layout, the nodes' INFO has most facts. A set whose nodes are all silent then has no id, so its first node names it. */
function placeSet(picture: ClusterPicture, set: SetPicture) {
  const id = set.id || (set.nodes[0]?.id ?? "");
  const listed = picture.layout?.sets.find((each) => each.id === id);
  const told = (field: string) =>
    Number(set.nodes.map(({ info }) => info.get(field)).find(Boolean) ?? 0);
  const placed: Omit<PlacedSet, "risks"> = {
    id,
    epoch: set.epoch,
    slots: set.slots,
    isDraining: set.isDraining,
    writerId: set.nodes.find(({ role }) => role === "writer")?.id,
    writeQuorum: listed?.writeQuorum ?? told("cluster_write_quorum"),
    replicationFactor: listed?.replicationFactor ?? told("cluster_replication_factor"),
  };
  const nodes = set.nodes.map((node) => {
    const isListed = listed?.learners.some(({ nodeId }) => nodeId === node.id);
    const isLearner = node.role !== "writer" && (node.kind === "learner" || isListed);
    return placeNode(picture, node, { setId: id, role: isLearner ? "learner" : node.role });
  });
  return { placed, nodes };
}

export function observationOf(picture: ClusterPicture): Observation {
  const { layout, isStandalone } = picture;
  const risks = layout === undefined ? [] : risksOf(layout);
  const sets = picture.sets.map((set) => placeSet(picture, set));
  const others = picture.others.map((node) =>
    placeNode(picture, node, { setId: undefined, role: isStandalone ? "writer" : "spare" }),
  );
  const placement = {
    sets: sets.map(({ placed }) => ({
      ...placed,
      risks: risks.filter(({ setId }) => setId === placed.id),
    })),
    nodes: [...sets.flatMap(({ nodes }) => nodes), ...others],
  };
  const answers = new Map(
    askedNodes(picture).map(({ id, info, problem }) => [
      id,
      info.size === 0 ? { problem } : { info: new NodeReading(info, 0) },
    ]),
  );
  return {
    isStandalone,
    nowMs: picture.takenMs,
    guideId: picture.guideId,
    hasMap: true,
    ...withAnswers(placement, (id) => answers.get(id)),
  };
}

export function findingsIn(picture: ClusterPicture): Finding[] {
  return findingsOf(observationOf(picture));
}

/** Returns the field `causes` of `cluster status --json`. */
export function causesIn(picture: ClusterPicture): string[] {
  const named = picture.sets.length === 0 ? picture.others : [];
  const silent = named.filter(({ info }) => info.size === 0);
  return [
    ...reportedTexts(observationOf(picture)),
    ...silent.map((node) => `${formatAddress(node)} ${SILENT}`),
  ];
}

export const isGrave = ({ weight }: Finding): boolean => weight !== "notice";

/** A node's words must not steer the terminal. */
export const printable = (text: string): string => text.replace(/\p{Cc}/gu, " ");

/** `weight name: what was found`. */
export function findingLine({ weight, name, title }: Finding, style: Style): string {
  const paint = { critical: style.bad, warning: style.warn, notice: style.faint }[weight];
  return `${paint(weight)} ${name}: ${printable(title)}`;
}

/** Returns two lines for each finding: what was found, and what to do. */
export function findingsText(findings: readonly Finding[], style: Style): string {
  return findings.map((it) => `${findingLine(it, style)}\n  ${printable(it.advice)}\n`).join("");
}
