/** Words for the replica sets that one failure would stop, and for what they lack. */
import {
  type DomainKind,
  domainName,
  domainsOf,
  risksOf,
  riskText,
  type SetRisk,
} from "../../base/placement/failure-domains.ts";
import { isWhole } from "../../base/placement/writer-spread.ts";
import type { ReportedCopies, ReportedLayout } from "../../base/reports/layout-report.ts";

/** Returns one risk for each set: that of its zones, if it has both. */
export function gravestRisks(layout: ReportedLayout): SetRisk[] {
  return [...Map.groupBy(risksOf(layout), ({ setId }) => setId).values()].map(([risk]) => risk!);
}

function setOfRisk({ sets }: ReportedLayout, { setId }: SetRisk): ReportedCopies {
  return sets.find(({ id }) => id === setId)!;
}

/** Returns why the set is at risk, and what the operator has to do before `cluster mend` can change that. */
export function adviceFor(layout: ReportedLayout, risk: SetRisk): string {
  const set = setOfRisk(layout, risk);
  return `${riskText(risk, set.replicationFactor)}. ${remedyFor(layout, set, risk.kind)}`;
}

function remedyFor(layout: ReportedLayout, set: ReportedCopies, kind: DomainKind): string {
  if (set.isDraining) return "It is being drained: wait for that to end";
  if (!isWhole(layout, set))
    return "It lacks a member or its primary: start its missing nodes, or a spare, which joins by itself";
  const places = set.members.flatMap(({ nodeId }) => layout.nodes.get(nodeId) ?? []);
  const domains = domainsOf(places, kind);
  const most = Math.max(...domains.map(({ length }) => length));
  const full = domains.filter(({ length }) => length >= most - 1);
  const names = full
    .map(([place]) => domainName(place!, kind))
    .toSorted()
    .join(" and ");
  return `Start an empty node ${kind === "zone" ? "in a zone" : "on a machine"} other than ${names}`;
}
