/**
 * Finds out from the reports which replica sets a cluster has, and whether each of them has a reporter.
 *
 * A set exists if a node has its data or has kept its document. It is retired if the newest cluster document counts it as formed,
 * and the views that go with that document are complete without it (node/retired-set.ts). Without any kept document only the
 * operator knows the number of sets, unless every slot has keys in one of them.
 */
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { addSlots, rangeText, removeSlots, slotCount } from "../../base/slots/slot-ranges.ts";
import type { FoundDocument } from "../coordination/document-folder.ts";
import type { ClusterDocument, ReplicaSetDocument } from "../coordination/documents.ts";
import { countSets, setIdOf } from "../formation/retired-set.ts";
import { isNewerSet, type KeptView, type NodeReport } from "../orphan/node-report.ts";
import { comparePositions } from "../replication/epoch-table.ts";
import { knownNodes, shortName, type Verdict } from "./verdict.ts";

/** The ids of sets are hashes of their numbers. So many numbers beyond the known ones are tried. */
const UNKNOWN_SETS_MAX = 65_536;

export interface KnownSet {
  readonly id: string;
  /** The newest document that any node has kept. */
  readonly known: FoundDocument<ReplicaSetDocument> | undefined;
  /** The nodes with the set's data, and the empty ones that the document lists. */
  readonly reports: readonly NodeReport[];
  /** The ids of the nodes that do not report, and that no other set lists. They may have joined this set since `known`. */
  readonly candidates: readonly string[];
}

export interface KnownSets {
  readonly cluster: ClusterDocument | undefined;
  readonly setsFormed: number;
  /** The sets that continue, in the order in which they were formed. Each has a report. */
  readonly sets: readonly KnownSet[];
  /** True if the cluster continues without a set that it had. */
  readonly hasLostSet: boolean;
}

export function knownSets(reports: readonly NodeReport[], verdict: Verdict): KnownSets {
  const documents = newestDocuments(reports);
  const views = newestViews(reports, documents);
  const cluster = views[0]?.cluster;
  const ids = new Set([...documents.keys(), ...reports.flatMap(({ setId }) => setId || [])]);
  const numbers = numbersOf(ids, reports[0]!.clusterId, cluster?.setsFormed ?? 0);
  const live = [...numbers].filter(([id, number]) => !isRetired(id, number, views));
  const unlisted = knownNodes(reports);
  for (const { node } of reports) unlisted.delete(node.id);
  for (const known of documents.values()) for (const id of listedIn(known)) unlisted.delete(id);
  const sets = live
    .map(([id]) => knownSet(id, documents.get(id), reports, [...unlisted.keys()]))
    .filter((set) => continues(set, verdict));
  const isUncounted = !checkCount(live.length, cluster, sets, verdict);
  return {
    cluster,
    setsFormed: Math.max(cluster?.setsFormed ?? 0, ...[...numbers.values()].map((at) => at + 1)),
    sets,
    hasLostSet: isUncounted || sets.length < live.length,
  };
}

function newestDocuments(reports: readonly NodeReport[]) {
  const newest = new Map<string, FoundDocument<ReplicaSetDocument>>();
  for (const { kept } of reports) {
    for (const found of [...(kept?.sets ?? []), ...(kept?.own ? [kept.own] : [])])
      if (isNewerSet(found, newest.get(found.document.id))) newest.set(found.document.id, found);
  }
  return newest;
}

/** Returns the views that have seen the most sets come and go. A writer's comes first, since a writer changes the mode. */
function newestViews(
  reports: readonly NodeReport[],
  documents: ReadonlyMap<string, FoundDocument<ReplicaSetDocument>>,
): KeptView[] {
  const writes = ({ node, setId }: NodeReport) =>
    Number(documents.get(setId)?.document.writer === node.id);
  const changes = ({ cluster }: KeptView) => cluster.setsFormed + cluster.setsRetired;
  const views = reports
    .toSorted((a, b) => writes(b) - writes(a) || comparePositions(b.last, a.last))
    .flatMap(({ kept }) => kept ?? []);
  const most = Math.max(...views.map(changes));
  return views.filter((view) => changes(view) === most);
}

/** Returns the number of each set, ascending. */
function numbersOf(ids: ReadonlySet<string>, clusterId: string, formed: number) {
  const numbers = new Map<string, number>();
  for (let at = 0; numbers.size < ids.size && at < formed + UNKNOWN_SETS_MAX; at++) {
    const id = setIdOf(clusterId, at);
    if (ids.has(id)) numbers.set(id, at);
  }
  return numbers;
}

function isRetired(id: string, number: number, views: readonly KeptView[]): boolean {
  if (views.some(({ sets }) => sets.some(({ document }) => document.id === id))) return false;
  return views.some(
    ({ cluster, sets }) => number < cluster.setsFormed && sets.length === countSets(cluster),
  );
}

function listedIn(known: KnownSet["known"]): string[] {
  const { members = [], learners = [] } = known?.document ?? {};
  return [...members, ...learners].map(({ nodeId }) => nodeId);
}

/** `unlisted`: the nodes that do not report, and that no set lists. */
function knownSet(
  id: string,
  known: KnownSet["known"],
  all: readonly NodeReport[],
  unlisted: readonly string[],
): KnownSet {
  const listed = new Set(listedIn(known));
  const reports = all.filter(
    ({ setId, node }) => setId === id || (setId === "" && listed.has(node.id)),
  );
  for (const { node } of all) listed.delete(node.id);
  return { id, known, reports, candidates: [...listed, ...unlisted] };
}

/** Returns false for a set that has no reporter, or that the operator gives up. */
function continues({ id, known, reports }: KnownSet, verdict: Verdict): boolean {
  const name = `replica set ${shortName(id)}`;
  if (reports.length > 0) {
    if (!verdict.isGivenUp(id)) return true;
    const running = verdict.nameOf(...reports.map(({ node }) => node.id));
    verdict.refuse(
      `${name} is named by --without, but has nodes that answer: ${running}`,
      "Leave it out of --without, or stop them.",
    );
    return false;
  }
  const { members, slots } = known!.document;
  const missing = members.map(({ nodeId }) => nodeId).filter((each) => !verdict.isGivenUp(each));
  const owned = slots.length === 0 ? "no slots" : `slots ${slots.map(rangeText).join(" ")}`;
  if (missing.length === 0 || verdict.isGivenUp(id))
    verdict.lose(`${name} is given up with all its keys; it had ${owned}`);
  else
    verdict.refuse(
      `no node of ${name} answers, which had ${owned}. Missing: ${verdict.nameOf(...missing)}`,
      `Start them. If they are gone for good, restore the backup, or give up all keys of the set: --without ${shortName(id)}`,
      missing,
    );
  return false;
}

/** Returns false if the cluster may have a set of which no report knows. */
function checkCount(
  found: number,
  cluster: ClusterDocument | undefined,
  sets: readonly KnownSet[],
  verdict: Verdict,
): boolean {
  const expected = cluster === undefined ? verdict.wish.setCount : countSets(cluster);
  const problem = `the cluster has ${expected} replica sets, and the nodes that answer know ${found}`;
  if (expected === undefined) {
    if (hasKeysEverywhere(sets)) return true;
    verdict.refuse(
      `no node has kept the cluster's documents, so a whole replica set may be missing; the nodes that answer have ${found}`,
      `Make sure that all nodes run, and confirm the number of sets: --sets ${found}`,
    );
  } else if (found < expected) {
    verdict.doubt(
      problem,
      "Start the other nodes. If they are gone for good, restore the backup, or give up their keys: --takeover",
    );
  } else if (found > expected && cluster === undefined) {
    verdict.refuse(problem, "Stop the nodes of retired sets, or correct --sets.");
  }
  return expected !== undefined && found >= expected;
}

function hasKeysEverywhere(sets: readonly KnownSet[]): boolean {
  const held = sets.flatMap(({ reports }) =>
    reports.flatMap(({ slotsWithKeys, slotMoves }) =>
      removeSlots(
        slotsWithKeys,
        slotMoves.flatMap(({ slots }) => slots),
      ),
    ),
  );
  return slotCount(addSlots([], held)) === SLOT_COUNT;
}
