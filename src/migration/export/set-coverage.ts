/**
 * Tells whether the directories of a cluster's nodes have all data that an export is asked for. Each node keeps its set's document,
 * with the slots and the members. An acknowledged write is on Q of the N members, so any N − Q + 1 of them have it.
 */
import { hasNone, rangeText, removeSlots, type SlotRange } from "../../base/slots/slot-ranges.ts";
import type { FoundDocument } from "../../cluster/coordination/document-folder.ts";
import type { ReplicaSetDocument } from "../../cluster/coordination/documents.ts";
import { isNewerSet } from "../../cluster/orphan/node-report.ts";
import { ExportError } from "./export-error.ts";

const NAMED_RANGES_MAX = 8;

export interface ExportedNode {
  readonly nodeId: string;
  readonly incarnation: number;
  /** Undefined if the directory does not have the document of its set. */
  readonly own: FoundDocument<ReplicaSetDocument> | undefined;
}

/** Throws ExportError unless the nodes, which are grouped by their set's id, have each acknowledged write of the slots. */
export function requireCoverage(
  sets: ReadonlyMap<string, readonly ExportedNode[]>,
  wanted: readonly SlotRange[],
): void {
  const documents = [...sets].map(([setId, nodes]) => newestDocument(setId, nodes));
  const missing = documents.reduce((left, { slots }) => removeSlots(left, slots), wanted);
  if (missing.length > 0) {
    const more = missing.length > NAMED_RANGES_MAX ? " and more" : "";
    throw new ExportError(
      `no directory has slots ${missing.slice(0, NAMED_RANGES_MAX).map(rangeText).join(",")}${more}: name the directories of all nodes. For a part of the data, add --slots, or ${setOption([...sets.keys()])}`,
    );
  }
  for (const set of documents)
    if (!hasNone(set.slots, wanted)) requireQuorum(set, sets.get(set.id)!);
}

const setOption = (ids: readonly string[]): string =>
  `--set ${ids.map((id) => id.slice(0, 8)).join(",")}`;

function newestDocument(setId: string, nodes: readonly ExportedNode[]): ReplicaSetDocument {
  let newest: ExportedNode["own"];
  for (const { own } of nodes)
    if (own?.document.id === setId && isNewerSet(own, newest)) newest = own;
  if (newest !== undefined) return newest.document;
  throw new ExportError(
    `no directory tells the slots of replica set ${setId}: name the directories of its other nodes, or take what these have with ${setOption([setId])}`,
  );
}

function requireQuorum(
  { id, members, writeQuorum }: ReplicaSetDocument,
  nodes: readonly ExportedNode[],
): void {
  const count = members.filter((member) =>
    nodes.some(
      ({ nodeId, incarnation }) => nodeId === member.nodeId && incarnation === member.incarnation,
    ),
  ).length;
  const needed = members.length - writeQuorum + 1;
  if (count < needed)
    throw new ExportError(
      `the directories are of ${count} of the ${members.length} members of replica set ${id}, and may lack acknowledged writes: name those of ${needed}, or take what these have with ${setOption([id])}`,
    );
}
