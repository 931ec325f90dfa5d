/** What a campaign found, as a table for people and as JSON for programs. */
import Table from "cli-table3";
import { msOf, type Outage } from "./availability.ts";
import type { CampaignOptions, CampaignResult, FaultRun, MovesResult } from "./campaign.ts";
import type { GatewayCounts } from "./gateway-books.ts";
import { clientsFor } from "./lab-clients.ts";
import type { LongUnitCounts } from "./long-units.ts";
import type { ClientCounts } from "./recorded-history.ts";
import { complaintsAboutReads, type ReplicaReadCounts } from "./replica-reads.ts";
import type { TransactionCounts } from "./transactions.ts";

export interface Report {
  readonly target: string;
  readonly seed: number;
  readonly seconds: number;
  readonly sets: number;
  readonly nodesPerSet: number;
  readonly operations: number;
  readonly acknowledged: number;
  readonly refused: number;
  readonly unknown: number;
  readonly errors: Record<string, number>;
  /** By kind. */
  readonly clients: Record<string, ClientCounts & { readonly stale: number }>;
  /** As the nodes have counted them. Undefined for Redis, and with a feed. */
  readonly replicaReads: ReplicaReadCounts | undefined;
  readonly faults: Record<string, FaultSummary>;
  readonly failovers: number;
  /** Undefined: slots stayed where they were. */
  readonly moves: MovesSummary | undefined;
  /** Undefined in a sharded cluster. */
  readonly transactions: TransactionCounts | undefined;
  /** Undefined without a gateway. */
  readonly gateway: GatewayCounts | undefined;
  /** Undefined if there were none. */
  readonly longUnits: LongUnitCounts | undefined;
  readonly outages: number;
  readonly outageMsMax: number;
  readonly outageMsSum: number;
  readonly checkedKeys: number;
  readonly lost: number;
  readonly stale: number;
  readonly duplicates: number;
  readonly refusedButApplied: number;
  readonly inexplicable: number;
  readonly undecided: number;
  readonly failures: readonly string[];
}

export interface MovesSummary {
  /** That somebody has seen. */
  readonly count: number;
  readonly interrupted: number;
  /** Interrupted moves by fault, and by the state that they were in. */
  readonly byKind: Record<string, Record<string, number>>;
}

export interface FaultSummary {
  readonly count: number;
  /** Acknowledged writes that were missing when the fault was over. */
  readonly lost: number;
  /** From the end of the fault. */
  readonly wholeMsMax: number;
  /** The longest outage that overlaps the fault. */
  readonly outageMsMax: number;
}

export function summarize(options: CampaignOptions, result: CampaignResult): Report {
  const { verdict, history, failures, failovers, seconds } = result;
  const { ok, refused, unknown } = history.counts;
  const outages = result.availability.outages();
  return {
    ...{ target: options.target, seed: options.seed, seconds },
    ...{ sets: options.sets, nodesPerSet: options.nodesPerSet },
    operations: ok + refused + unknown,
    ...{ acknowledged: ok, refused, unknown },
    errors: Object.fromEntries(history.errors),
    clients: summarizeClients(result),
    replicaReads: result.replicaReads,
    faults: summarizeFaults(result),
    failovers,
    moves: result.moves === undefined ? undefined : summarizeMoves(result.moves),
    transactions: result.transactions,
    gateway: result.gateway,
    longUnits: result.longUnits,
    outages: outages.length,
    outageMsMax: longestOf(outages),
    outageMsSum: Math.round(outages.reduce((sum, outage) => sum + msOf(outage), 0)),
    checkedKeys: verdict.checkedKeys,
    lost: verdict.lost.length,
    stale: verdict.stale,
    duplicates: verdict.duplicates,
    refusedButApplied: verdict.applied,
    inexplicable: verdict.inexplicable,
    undecided: verdict.undecided,
    failures: [...failures, ...omissionsOf(options, result)],
  };
}

/** Returns what the run has not exercised. Its verdict says nothing about that. */
function omissionsOf(options: CampaignOptions, result: CampaignResult): string[] {
  const { faults, history, replicaReads } = result;
  const kinds = new Set(options.hasFeed ? [] : clientsFor(options).map(({ kind }) => kind));
  const unserved = [...kinds].flatMap((kind) => {
    const { reads = 0, writes = 0, cached = 0, excused = 0 } = history.clients.get(kind) ?? {};
    if (reads === 0 || writes === 0)
      return [`${kind}: ${reads} reads and ${writes} writes were answered`];
    const isCacheUnused = kind === "node-redis, cache" && cached + excused === 0;
    return isCacheUnused ? [`${kind}: none of ${reads} reads came from the cache`] : [];
  });
  return [
    ...(faults.length === 0 ? ["no fault was inflicted"] : []),
    ...unserved,
    ...(replicaReads === undefined ? [] : complaintsAboutReads(replicaReads)),
  ];
}

function summarizeClients({ history, verdict }: CampaignResult): Report["clients"] {
  const staleKinds = verdict.staleReaders.map((client) => history.kinds.get(client));
  const rows = [...history.clients].map(([kind, counts]) => {
    const stale = staleKinds.filter((each) => each === kind).length;
    return [kind, { ...counts, stale }] as const;
  });
  return Object.fromEntries(rows.sort(([a], [b]) => a.localeCompare(b)));
}

function summarizeMoves({ count, interruptions }: MovesResult): MovesSummary {
  const byKind: Record<string, Record<string, number>> = {};
  for (const { kind, state } of interruptions) {
    byKind[kind] ??= {};
    byKind[kind][state] = (byKind[kind][state] ?? 0) + 1;
  }
  return { count, interrupted: interruptions.length, byKind };
}

function longestOf(outages: readonly Outage[]): number {
  return Math.round(outages.reduce((max, outage) => Math.max(max, msOf(outage)), 0));
}

function summarizeFaults({
  faults,
  verdict,
  availability,
}: CampaignResult): Record<string, FaultSummary> {
  const summaries: Record<string, FaultSummary> = {};
  const lostIn = new Map<FaultRun, number>();
  for (const { noticedMicros } of verdict.lost) {
    const run = faults.findLast(({ startMicros }) => startMicros < noticedMicros);
    if (run !== undefined) lostIn.set(run, (lostIn.get(run) ?? 0) + 1);
  }
  const outages = availability.outages();
  for (const run of faults) {
    const before = summaries[run.name] ?? { count: 0, lost: 0, wholeMsMax: 0, outageMsMax: 0 };
    const wholeMs = Math.round((run.wholeMicros - run.healedMicros) / 1000);
    const own = outages.filter(
      ({ startMicros, endMicros }) => startMicros < run.wholeMicros && endMicros > run.startMicros,
    );
    summaries[run.name] = {
      count: before.count + 1,
      lost: before.lost + (lostIn.get(run) ?? 0),
      wholeMsMax: Math.max(before.wholeMsMax, wholeMs),
      outageMsMax: Math.max(before.outageMsMax, longestOf(own)),
    };
  }
  return summaries;
}

function tableOf(head: readonly string[], rows: readonly (readonly (string | number)[])[]): string {
  const table = new Table({
    head: [...head],
    style: { head: [], border: [], compact: true },
    colAligns: head.map((_, index) => (index === 0 ? "left" : "right")),
  });
  for (const row of rows) table.push([...row]);
  return table.toString();
}

export function textOf(report: Report): string {
  const rows: [string, string | number][] = [
    ["operations", report.operations],
    ["  acknowledged", report.acknowledged],
    ["  refused", report.refused],
    ["  outcome unknown", report.unknown],
    ...rowsOfTransactions(report.transactions),
    ...Object.entries(report.gateway ?? {}).map(([name, count]): [string, number] => [
      `through the gateway: ${name}`,
      count,
    ]),
    ...rowsOfLongUnits(report.longUnits),
    ...Object.entries(report.replicaReads ?? {}).map(([way, count]): [string, number] => [
      `reads at replicas, ${way}`,
      count,
    ]),
    ["failovers", report.failovers],
    [
      `outages of a ${report.moves === undefined ? "set" : "slot"} (≥ 1 s without an answered write)`,
      report.outages,
    ],
    ["  longest, ms", report.outageMsMax],
    ["  together, ms", report.outageMsSum],
    ["keys checked", report.checkedKeys],
    ["acknowledged writes lost", report.lost],
    ["stale reads", report.stale],
    ["values applied twice", report.duplicates],
    ["refused, but applied", report.refusedButApplied],
    ["keys without an explanation", report.inexplicable],
    ["keys undecided", report.undecided],
    ["failures of the cluster", report.failures.length],
  ];
  const faults = Object.entries(report.faults).map(
    ([name, { count, lost, outageMsMax, wholeMsMax }]) =>
      [name, count, lost, outageMsMax, wholeMsMax] as const,
  );
  const errors = Object.entries(report.errors).sort((a, b) => b[1] - a[1]);
  const { target, sets, nodesPerSet, seconds, seed } = report;
  return [
    `${target}, ${sets} sets of ${nodesPerSet}, ${seconds} s, seed ${seed}`,
    tableOf(["", ""], rows),
    textOfClients(report.clients),
    ...(report.moves === undefined ? [] : [textOfMoves(report.moves)]),
    tableOf(["fault", "times", "writes lost", "longest outage, ms", "whole again, ms"], faults),
    tableOf(["what clients were told", "times"], errors),
  ].join("\n");
}

function textOfClients(clients: Report["clients"]): string {
  const columns = ["reads", "cached", "excused", "stale", "writes", "resent", "failed"] as const;
  const rows = Object.entries(clients).map(([kind, counts]) => [
    kind,
    ...columns.map((column) => counts[column]),
  ]);
  return tableOf(["client", ...columns], rows);
}

function rowsOfTransactions(counts: TransactionCounts | undefined): [string, number][] {
  if (counts === undefined) return [];
  return [
    ["transfers done", counts.done],
    ["  not done", counts.refused],
    ["  outcome unknown", counts.unknown],
    ["sums of all accounts", counts.sums],
    ["jobs delivered by BLMOVE", counts.jobs],
  ];
}

function rowsOfLongUnits(counts: LongUnitCounts | undefined): [string, number][] {
  if (counts === undefined) return [];
  return [
    ["writes by long scripts", counts.done],
    ["  not done", counts.refused],
    ["  outcome unknown", counts.unknown],
    ["reads by long scripts", counts.reads],
  ];
}

function textOfMoves({ count, interrupted, byKind }: MovesSummary): string {
  const states = ["MIGRATING", "FREEZING"];
  const rows = Object.entries(byKind).map(([kind, own]) => [
    kind,
    ...states.map((state) => own[state] ?? 0),
  ]);
  const head = `${count} moves of slots, ${interrupted} interruptions, by the state of the move`;
  return `${head}\n${tableOf(["interrupted by", ...states], rows)}`;
}
