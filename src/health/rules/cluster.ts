/** Rules for a cluster as a whole: its metadata, its slots, its machines and its versions. */
import { domainsOf } from "../../base/placement/failure-domains.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { slotCount } from "../../base/slots/slot-ranges.ts";
import { counted, listText } from "../../base/text/figures.ts";
import { countedNodes, isIsolated, type Observation } from "../observation.ts";
import { clusterRule, type HealthRule, presenceRule } from "../rule.ts";

function isMetadataMissing(observation: Observation): boolean {
  const isTold = countedNodes(observation).some(
    ({ info }) => info?.number("cluster_metadata_missing") === 1,
  );
  return isTold || observation.coordination === "lost";
}

export const CLUSTER_RULES: readonly HealthRule[] = [
  clusterRule({
    name: "observer-isolated",
    weight: "critical",
    alert: "DkvDown",
    needsOthers: true,
    advice:
      "The others are cut off from here, or have stopped. Ask from another machine before you change anything.",
    finds: (observation) => isIsolated(observation) && "No other node answers.",
  }),
  clusterRule({
    name: "metadata-missing",
    weight: "critical",
    advice: "Correct the directive `zookeeper`, or run `dkv cluster recover` if its data is lost.",
    finds: (observation) =>
      isMetadataMissing(observation) && "ZooKeeper does not have this cluster.",
  }),
  clusterRule({
    name: "slots-unassigned",
    weight: "critical",
    alert: "DkvSlotsUnserved",
    advice:
      "Start all nodes of the first sets. If the cluster has served before, follow docs/recovery.md.",
    finds({ isStandalone, hasMap, sets }) {
      if (isStandalone || !hasMap) return false;
      if (sets.length === 0) return "No replica set has been formed yet.";
      const unowned = SLOT_COUNT - sets.reduce((sum, { slots }) => sum + slotCount(slots), 0);
      return unowned > 0 && `No set has ${counted(unowned, "slot")}.`;
    },
  }),
  presenceRule({
    name: "zookeeper-session-lost",
    weight: "warning",
    alert: "DkvZooKeeperLost",
    says: ["has no session with ZooKeeper", "have no session with ZooKeeper"],
    advice:
      "Primaries continue, but none is replaced, and the roles shown may be out of date. Check ZooKeeper and the network.",
    finds({ id, figures, info }, { guideId, coordination }) {
      const isGuide = id === guideId;
      if (info?.number("cluster_metadata_missing") === 1 || coordination === "lost") return false;
      if (isGuide && coordination === "away") return true;
      return Boolean(figures?.coordination) && figures?.coordination !== "connected";
    },
  }),
  clusterRule({
    name: "one-machine",
    weight: "notice",
    failsCheck: true,
    isAboutReserve: true,
    advice:
      "The cluster stops with it. For production, start nodes on three machines, and run `dkv cluster mend`.",
    finds({ sets, nodes }) {
      const running = nodes.filter(({ health }) => health !== "down");
      const isOne = domainsOf(running, "machine").length === 1 && running[0]!.machine !== "";
      return sets.length > 0 && running.length > 1 && isOne && "All nodes run on one machine.";
    },
  }),
  clusterRule({
    name: "slots-moving",
    weight: "notice",
    advice: "Clients continue. `dkv cluster watch` shows the progress.",
    finds({ sets }) {
      const count = (field: string) =>
        sets.reduce((sum, { writer }) => sum + (writer?.info?.number(field) ?? 0), 0);
      return (
        count("cluster_moves_away") + count("cluster_moves_waiting") > 0 && "Slots are moving."
      );
    },
  }),
  clusterRule({
    name: "versions-differ",
    weight: "notice",
    advice: "Upgrade the older ones, one at a time.",
    finds({ nodes }) {
      const running = nodes.filter(({ health, version }) => health !== "down" && version !== "");
      const versions = [...new Set(running.map(({ version }) => version))].toSorted();
      return versions.length > 1 && `The nodes run dkv ${listText(versions)}.`;
    },
  }),
];
