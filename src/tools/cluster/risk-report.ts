/** Words for the replica sets that one failure would stop, and for what they lack. */
import {
  type DomainKind,
  domainsOf,
  type NodePlace,
  risksOf,
  type SetRisk,
} from "../../base/slots/failure-domains.ts";
import type { ReportedCopies, ReportedLayout } from "../../base/slots/layout-report.ts";
import type { Style } from "../terminal/text-table.ts";
import { shortId } from "./cluster-names.ts";
import { canMend, isWhole } from "./mend-plan.ts";

const BOOT_ID = /^[0-9a-f]{8}-[0-9a-f-]{27}$/;
const LINES_MAX = 10;

/** A machine without a name is shown by the beginning of its boot id. */
export function domainName({ zone, machine }: NodePlace, kind: DomainKind): string {
  if (kind === "zone") return zone;
  return BOOT_ID.test(machine) ? shortId(machine) : machine;
}

/** Returns one risk for each set: that of its zones, if it has both. */
export function gravestRisks(layout: ReportedLayout): SetRisk[] {
  return [...Map.groupBy(risksOf(layout), ({ setId }) => setId).values()].map(([risk]) => risk!);
}

function riskText({ kind, domains }: SetRisk, { replicationFactor }: ReportedCopies): string {
  const names = domains.map(([place]) => domainName(place!, kind)).join(" or ");
  const counts = [...new Set(domains.map(({ length }) => length))].join(" or ");
  return `it stops without ${kind} ${names}, which has ${counts} of its ${replicationFactor} copies`;
}

function setOfRisk({ sets }: ReportedLayout, { setId }: SetRisk): ReportedCopies {
  return sets.find(({ id }) => id === setId)!;
}

/** Returns the lines of `cluster status`; empty if no set is at risk. */
export function riskLines(layout: ReportedLayout | undefined, style: Style): string {
  const risks = layout === undefined ? [] : gravestRisks(layout);
  if (layout === undefined || risks.length === 0) return "";
  const lines = risks.slice(0, LINES_MAX).map((risk) => {
    const text = riskText(risk, setOfRisk(layout, risk));
    return `set ${shortId(risk.setId)} ${style.warn("is at risk")}: ${text}\n`;
  });
  const more =
    risks.length > LINES_MAX ? `${risks.length - LINES_MAX} more sets are at risk; ` : "";
  return `${lines.join("")}${more}\`cluster mend --dry-run\` shows what helps\n`;
}

/** Returns why the set is at risk, and what the operator has to do before `cluster mend` can change that. */
export function adviceFor(layout: ReportedLayout, risk: SetRisk): string {
  const set = setOfRisk(layout, risk);
  return `${riskText(risk, set)}. ${remedyFor(layout, set, risk.kind)}`;
}

function remedyFor(layout: ReportedLayout, set: ReportedCopies, kind: DomainKind): string {
  if (set.isDraining) return "It is being drained: wait for that to end";
  if (!isWhole(layout, set))
    return "It lacks a member or its writer: start its missing nodes, or a spare, which joins by itself";
  const writer = layout.nodes.get(set.writer!)!;
  if (!canMend(writer)) return `Its writer runs dkv ${writer.version}: upgrade its nodes`;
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
