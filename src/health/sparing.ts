/** Decides whether every replica set still takes writes when some nodes go now: for `cluster stop` and `cluster check --without`. */
import { membersNeeded } from "../base/placement/failure-domains.ts";
import { counted } from "../base/text/figures.ts";
import {
  isAnswering,
  LAG_FRAMES_MAX,
  type Observation,
  type ObservedNode,
  type ObservedSet,
} from "./observation.ts";
import { shortSetId } from "./rule.ts";

/** `stop`: a primary hands over first. `loss`: the others have to elect one without it. */
type Departure = "stop" | "loss";

/** Returns true if the node would count for a write now. */
function isCurrent(node: ObservedNode): boolean {
  if (!isAnswering(node) || node.isUnheard || (node.lagFrames ?? 0) > LAG_FRAMES_MAX) return false;
  const { figures, info } = node;
  const isSick = ["stalled", "corrupt", "full"].includes(figures.diskHealth);
  const isDoubted =
    info.has("cluster_finding_lost_writes") || info.has("cluster_finding_older_directory");
  return !isSick && !isDoubted && figures.copiedShare === undefined;
}

function whyStopped(set: ObservedSet, leaving: ReadonlySet<string>, departure: Departure) {
  const members = set.nodes.filter(({ role }) => role !== "learner");
  const staying = members.filter((node) => !leaving.has(node.id) && isCurrent(node));
  const losesWriter = set.writerId === undefined || leaving.has(set.writerId);
  const needsElection = losesWriter && departure === "loss";
  const needed = needsElection ? membersNeeded(members.length, set.writeQuorum) : set.writeQuorum;
  if (staying.length < needed)
    return `it would have ${counted(staying.length, "current member")}, and its quorum needs ${needed}`;
  // A priority only orders the members, so one with 0 takes over, too.
  const canSucceed = ({ figures }: ObservedNode) => figures?.coordination === "connected";
  if (losesWriter && !staying.some(canSucceed))
    return "no other member can become its primary: none has a session with ZooKeeper";
  return undefined;
}

/** Returns a sentence for each set with slots that would take no writes without the nodes `leaving`. */
export function setsStoppedBy(
  sets: Observation["sets"],
  leaving: ReadonlySet<string>,
  departure: Departure,
): string[] {
  return sets.flatMap((set) => {
    const reason = set.slots.length > 0 && whyStopped(set, leaving, departure);
    return reason ? `Set ${shortSetId(set.id)} would take no writes: ${reason}.` : [];
  });
}
