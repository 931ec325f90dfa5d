/** Rules for replica sets: whether they serve, and whether they would after another failure. */
import { canLoseNode, domainsOf, riskText } from "../../base/placement/failure-domains.ts";
import { healingText } from "../../base/reports/healing-report.ts";
import { isServing, type Observation, type ObservedSet } from "../observation.ts";
import { type HealthRule, type SubjectRule, setRule } from "../rule.ts";

const lacksQuorum = ({ writer }: ObservedSet) => writer?.figures?.writes === "no-replicas";

/** Counts the members that are not known to be away. */
function countCopies({ nodes }: ObservedSet): number {
  return nodes.filter(({ role, health }) => role !== "learner" && health === "up").length;
}

/** Returns undefined unless a node is there to become the set's next member. */
function healingDetail({ writer, nodes }: ObservedSet): string | undefined {
  const report = writer?.figures?.healing;
  const next = nodes.find(({ id }) => id === report?.nodeId);
  return report && next && healingText(report, next.address, next.figures?.copyRefusal);
}

/** `isAvoidable`: some placement has no such risk. With two zones, one of them always has most copies. */
function riskRule(
  isAvoidable: boolean,
  words: Omit<SubjectRule<ObservedSet>, "finds">,
): HealthRule {
  const find = (observation: Observation) => {
    const hasThirdZone = domainsOf(observation.nodes, "zone").length > 2;
    const finds = (set: ObservedSet) => {
      const risk = set.risks.find(
        ({ kind }) => (kind === "machine" || hasThirdZone) === isAvoidable,
      );
      const isWhole = risk !== undefined && countCopies(set) >= set.replicationFactor;
      return isWhole && riskText(risk, set.replicationFactor);
    };
    return setRule({ ...words, finds }).find(observation);
  };
  return { ...words, find };
}

export const SET_RULES: readonly HealthRule[] = [
  setRule({
    name: "no-primary",
    weight: "critical",
    alert: "DkvSlotsUnserved",
    comesWithChange: true,
    says: ["has no primary that answers", "have no primary that answers"],
    advice:
      "A replica takes over within seconds if most members run. Otherwise start the missing nodes, or follow docs/recovery.md.",
    finds: ({ writer }) => !isServing(writer),
  }),
  setRule({
    name: "no-quorum",
    weight: "critical",
    alert: "DkvNoQuorum",
    comesWithChange: true,
    says: ["has too few copies to take writes", "have too few copies to take writes"],
    advice: "Start the missing nodes. If they are gone for good, follow docs/recovery.md.",
    finds: (set) => lacksQuorum(set) && `a write needs ${set.writeQuorum}`,
  }),
  setRule({
    name: "set-healing",
    weight: "warning",
    alert: "DkvCopyMissing",
    isAboutReserve: true,
    says: ["lacks a copy", "lack a copy"],
    advice: "The node becomes a member by itself when it has all data.",
    finds: healingDetail,
  }),
  setRule({
    name: "copy-missing",
    weight: "warning",
    alert: "DkvCopyMissing",
    isAboutReserve: true,
    comesWithChange: true,
    says: ["lacks a copy", "lack a copy"],
    advice: "Start the missing node, or an empty one, which joins by itself.",
    finds(set) {
      const { writer, replicationFactor, writeQuorum } = set;
      if (!isServing(writer) || lacksQuorum(set) || healingDetail(set) !== undefined) return false;
      // The writer knows of a change of the members before the guide does.
      const members = replicationFactor - (writer?.figures?.healing?.lackingCount ?? 0);
      const copies = Math.min(countCopies(set), members);
      const danger = copies <= writeQuorum ? ", so one more failure would stop it" : "";
      return copies < replicationFactor && `it has ${copies} of ${replicationFactor}${danger}`;
    },
  }),
  riskRule(true, {
    name: "set-at-risk",
    weight: "warning",
    alert: "DkvSetAtRisk",
    isAboutReserve: true,
    says: ["is at risk", "are at risk"],
    advice: "`dkv cluster mend --dry-run` shows what helps.",
  }),
  riskRule(false, {
    name: "two-zones",
    weight: "notice",
    alert: "DkvSetAtRisk",
    isAboutReserve: true,
    says: ["is at risk", "are at risk"],
    advice: "Start nodes in a third zone, and run `dkv cluster mend`.",
  }),
  setRule({
    name: "no-preferred-successor",
    weight: "notice",
    isAboutReserve: true,
    says: ["would fail over to a node with priority 0", "would fail over to nodes with priority 0"],
    advice:
      "To choose the next primary, give a replica on another machine a `replica-priority` above 0.",
    finds({ writer, nodes }) {
      const others = nodes.filter(
        ({ role, machine }) => role === "replica" && machine !== writer?.machine,
      );
      return others.length > 0 && others.every(({ priority }) => priority === 0);
    },
  }),
  setRule({
    name: "no-redundancy",
    weight: "notice",
    failsCheck: true,
    isAboutReserve: true,
    says: ["cannot lose a node", "cannot lose a node"],
    advice: "For production, create the cluster with `replication-factor 3` and `write-quorum 2`.",
    finds: (set) =>
      set.replicationFactor > 0 &&
      !canLoseNode(set) &&
      `its replication factor is ${set.replicationFactor}, and its write quorum ${set.writeQuorum}`,
  }),
];
