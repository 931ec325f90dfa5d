/**
 * Decides whether the reporters of one replica set have all its answered writes, and chooses its new members.
 *
 * D is the newest document of the set that any node has kept. The lost ensemble may have had a later one, with other members.
 * But only a writer changes members, and it keeps the proposal on its disk before it sends it. So D, or a reported proposal, has
 * the last members if
 *
 *     all members of D and of the proposals report: the first change after D was made by one of them; or
 *     D's writer reports, and no later writer can exist: no reporter has promised a later epoch, and the absent members
 *     are too few to seal the set among themselves.
 *
 * A seal quorum alone is not enough: while two of three members are down, their writer may replace both, and they never learn it.
 *
 * A member that may have been the writer, and has lost its kept documents, may have made any change. Then all known nodes that
 * can have joined the set have to report, too. A node of which no reporter has heard is beyond proof; the plan says so.
 *
 * The reporters then have to include a seal quorum of each of these memberships, in the listed incarnations.
 * Without any kept document, the set needs as many reporters as it has copies.
 */
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import type { ReplicaSetDocument } from "../coordination/documents.ts";
import type { NodeReport } from "../orphan/node-report.ts";
import { comparePositions } from "../replication/epoch-table.ts";
import { LEARNERS_MAX } from "../replication/membership.ts";
import { isListed, type NodeLife, sealQuorum } from "../replication/quorum.ts";
import type { KnownSet } from "./known-sets.ts";
import { shortName, type Verdict } from "./verdict.ts";

const TAKEOVER = "continue with what is on the disks: --takeover";

export interface FoundSet {
  readonly id: string;
  /** The reporter with the best log. */
  readonly best: NodeReport;
  readonly members: readonly NodeLife[];
  readonly learners: readonly NodeLife[];
  readonly replicationFactor: number;
  /** The write quorum that the set is to have, and the one that it had reached (replication/membership.ts). */
  readonly writeQuorum: number;
  readonly quorumSoFar: number;
  readonly isDraining: boolean;
  /** The slots in the newest kept document. */
  readonly listedSlots: readonly SlotRange[];
  /** True if that document shows the outcome of every move that the best log has ended. */
  readonly isListCurrent: boolean;
  /** True if the best log may lack answered writes. */
  readonly mayHaveLost: boolean;
}

export function examineSet(set: KnownSet, verdict: Verdict): FoundSet {
  const { id, reports } = set;
  const document = set.known?.document;
  const lossesBefore = verdict.losses.length;
  if (document === undefined) checkWithoutDocument(set, verdict);
  const isListCurrent = document !== undefined && checkMembers(set, document, verdict);
  const mayHaveLost = verdict.losses.length > lossesBefore;
  const wasMember = (report: NodeReport) =>
    document?.members.some(({ nodeId }) => nodeId === report.node.id) ?? report.wasMember;
  const rank = (report: NodeReport) =>
    Number(wasMember(report)) + Number(report.node.id === document?.writer);
  const byLog = reports.toSorted(
    (a, b) =>
      comparePositions(b.last, a.last) || rank(b) - rank(a) || a.node.id.localeCompare(b.node.id),
  );
  const best = byLog[0]!;
  const { replicationFactor, writeQuorum: quorumSoFar } = document ?? best.settings.shape;
  const writeQuorum = document?.targetQuorum ?? quorumSoFar;
  const proven = byLog.filter((report) => report === best || wasMember(report));
  const lives = [...proven, ...byLog.filter((report) => !proven.includes(report))].map(lifeOf);
  const count = Math.min(Math.max(proven.length, quorumSoFar), replicationFactor, lives.length);
  if (count < quorumSoFar)
    verdict.note(
      `Replica set ${shortName(id)} answers a write with ${count} of ${writeQuorum} copies until new nodes have joined it.`,
    );
  return {
    id,
    best,
    members: lives.slice(0, count),
    learners: lives.slice(count, count + LEARNERS_MAX),
    replicationFactor,
    writeQuorum,
    quorumSoFar,
    isDraining: document?.isDraining ?? false,
    listedSlots: document?.slots ?? [],
    isListCurrent: isListCurrent && !mayHaveLost,
    mayHaveLost,
  };
}

function lifeOf({ node }: NodeReport): NodeLife {
  return { nodeId: node.id, incarnation: node.incarnation };
}

/** Returns true if the reporters include the last writer, with the documents that it has kept. */
function checkMembers(set: KnownSet, document: ReplicaSetDocument, verdict: Verdict): boolean {
  const { reports } = set;
  const name = `replica set ${shortName(set.id)}`;
  const memberships = [document, ...openProposals(set)];
  const reportOf = (id: string | null) => reports.find(({ node }) => node.id === id);
  const memberIds = [...new Set(memberships.flatMap(({ members }) => members.map(idOf)))];
  const unkept = memberIds.filter((id) => mayHaveWrittenUnkept(reportOf(id), document));
  const asked = new Set([...memberIds, ...(unkept.length > 0 ? set.candidates : [])]);
  const absent = [...asked].filter((id) => reportOf(id) === undefined);
  const unknown = `${verdict.nameOf(...unkept)} may have changed its members, and has not kept the documents`;
  const why = unkept.length > 0 ? unknown : whyNotLast(reports, memberships);
  const doubt = absent.length === 0 ? undefined : why;
  const missing = absent.filter((id) => !verdict.isGivenUp(id));
  if (doubt === undefined) {
    if (unkept.length > 0)
      verdict.note(`Make sure that all nodes of ${name} are among those that answer: ${unknown}.`);
    if (missing.length > 0)
      verdict.note(
        `Not needed, and a learner of ${name} if it returns: ${verdict.nameOf(...missing)}.`,
      );
  } else if (missing.length === 0) {
    verdict.lose(`${name} gives up the writes that only ${verdict.nameOf(...absent)} had`);
  } else {
    verdict.refuse(
      `${name} may lack answered writes: ${doubt}. Missing: ${verdict.nameOf(...missing)}`,
      `Start the missing nodes. If they are gone for good, give up the writes that only they have: --without ${missing.map(shortName).join(",")}`,
      missing,
    );
  }
  checkIncarnations(set, memberships, verdict);
  return doubt === undefined && unkept.length === 0;
}

/** Returns true if the node has no document of its set, and may have been its writer since `document`. */
function mayHaveWrittenUnkept(
  report: NodeReport | undefined,
  { writer, epoch }: ReplicaSetDocument,
): boolean {
  if (report === undefined || report.kept?.own !== undefined) return false;
  return report.node.id === writer || report.promisedEpoch > epoch;
}

function idOf({ nodeId }: NodeLife): string {
  return nodeId;
}

/** Returns the proposals that the newest document does not show to be over. */
function openProposals({ known, reports }: KnownSet): ReplicaSetDocument[] {
  const { epoch } = known!.document;
  return reports.flatMap(({ kept }) =>
    kept?.proposed !== undefined && kept.proposed.epoch >= epoch ? [kept.proposed] : [],
  );
}

/** Returns the reason why the absent members may have written without the reporters; undefined if they cannot have. */
function whyNotLast(
  reports: readonly NodeReport[],
  memberships: readonly ReplicaSetDocument[],
): string | undefined {
  const { writer, epoch, phase } = memberships[0]!;
  const lives = reports.map(lifeOf);
  const reportOf = (id: string | null) => reports.find(({ node }) => node.id === id);
  for (const [at, membership] of memberships.entries()) {
    const { members } = membership;
    const absent = members.filter(({ nodeId }) => reportOf(nodeId) === undefined).length;
    const listed = members.filter((member) => isListed(lives, member)).length;
    const needed = sealQuorum(membership);
    if (absent === 0 || (listed >= needed && absent < needed)) continue;
    const answering = `${members.length - absent} of its ${members.length} members answer`;
    return at === 0 ? `only ${answering}` : `a change of its members was under way`;
  }
  if (phase !== "ACTIVE" || reports.some(({ promisedEpoch }) => promisedEpoch > epoch))
    return "a node that does not answer may have become its primary";
  if (reportOf(writer) === undefined)
    return "its last primary does not answer, and may have replaced the other members";
  return undefined;
}

/** Finds the doubt that remains even if all absent members return. */
function checkIncarnations(
  { id, reports }: KnownSet,
  memberships: readonly ReplicaSetDocument[],
  verdict: Verdict,
): void {
  const lives = reports.map(lifeOf);
  for (const membership of memberships) {
    const { members } = membership;
    const changed = members.filter(
      (member) => !isListed(lives, member) && lives.some((life) => life.nodeId === member.nodeId),
    );
    if (members.length - changed.length >= sealQuorum(membership)) continue;
    const problem = `replica set ${shortName(id)} may lack its last answered writes: ${verdict.nameOf(...changed.map(idOf))} lost power before everything was synced`;
    // As in a living cluster, a set's only node continues by itself (operator/take-over.ts).
    if (reports.length === 1 && members.length + membership.learners.length === 1)
      verdict.lose(problem);
    else verdict.doubt(problem, `No other node has these writes. To give them up, ${TAKEOVER}`);
    return;
  }
}

function checkWithoutDocument({ id, reports }: KnownSet, verdict: Verdict): void {
  const { replicationFactor, writeQuorum } = reports[0]!.settings.shape;
  const name = `replica set ${shortName(id)}`;
  const members = reports.filter(({ wasMember }) => wasMember);
  if (reports.length < replicationFactor) {
    const running = verdict.nameOf(...reports.map(({ node }) => node.id));
    verdict.doubt(
      `${name} may lack answered writes: no node has kept its document, and only ${reports.length} of its ${replicationFactor} nodes answer: ${running}`,
      `Start the others. If they are gone for good, ${TAKEOVER}`,
    );
  } else if (members.length <= replicationFactor - writeQuorum) {
    verdict.doubt(
      `${name} may lack answered writes: only ${members.length} of its nodes were members and have not lost power since`,
      `Start its other nodes, if it has any. Otherwise ${TAKEOVER}`,
    );
  }
}
