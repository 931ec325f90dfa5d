/** Pictures of a cluster as tables and as JSON. */

import {
  DOMAIN_KINDS,
  type DomainKind,
  domainName,
  domainsOf,
  risksOf,
} from "../../base/placement/failure-domains.ts";
import { healingText, readHealing, readRefusal } from "../../base/reports/healing-report.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { slotCount } from "../../base/slots/slot-ranges.ts";
import { bytesText, counted, countText, durationText } from "../../base/text/figures.ts";
import { NodeReading } from "../../health/node-reading.ts";
import { LAG_FRAMES_MAX } from "../../health/observation.ts";
import type { Finding } from "../../health/rule.ts";
import { formatAddress } from "../client/resp-client.ts";
import { type Style, textTable } from "../terminal/text-table.ts";
import { shortId, writerOf } from "./cluster-names.ts";
import {
  allNodes,
  askedNodes,
  type ClusterPicture,
  hasAnswered,
  type NodePicture,
  type SetPicture,
} from "./cluster-poller.ts";
import { findingsIn, isGrave } from "./picture-findings.ts";
import { spansJson, spansText } from "./slot-spans.ts";

const UNKNOWN = "-";
const GATEWAYS_NAMED_MAX = 8;

function slotsText({ slots, isDraining }: SetPicture, style: Style): string {
  const text = slots.length === 0 ? "none" : spansText(slots);
  return isDraining ? `${text} ${style.warn("draining")}` : text;
}

function numberOf({ info }: NodePicture, field: string): number | undefined {
  const text = info.get(field);
  return text === undefined ? undefined : Number(text);
}

function shown(value: number | undefined, format: (value: number) => string): string {
  return value === undefined ? UNKNOWN : format(value);
}

function keysOf({ info, isReachable }: NodePicture): number | undefined {
  if (!isReachable) return undefined;
  const databases = [...info].filter(([name]) => /^db\d+$/.test(name));
  return databases.reduce((sum, [, text]) => sum + Number(/keys=(\d+)/.exec(text)?.[1] ?? 0), 0);
}

function healthText(node: NodePicture, style: Style): string {
  if (node.health === "fail") return style.bad("fail");
  if (!hasAnswered(node)) return style.bad("no answer");
  const disk = node.info.get("disk_health");
  if (disk === "stalled" || disk === "corrupt") return style.bad(disk);
  return node.health === "online" ? style.good("online") : style.warn(node.health);
}

function scrubOf({ info }: NodePicture) {
  if (!info.has("scrub_requested")) return undefined;
  return {
    isRequested: info.get("scrub_requested") === "1",
    percent: Number(info.get("scrub_percent")),
    lastTime: Number(info.get("scrub_last_time")),
    repairedFiles: Number(info.get("disk_repaired_files")),
  };
}

function scrubText(node: NodePicture): string {
  const { isRequested, percent, repairedFiles = 0 } = scrubOf(node) ?? {};
  const progress = isRequested ? `, scrub ${percent} %` : "";
  return repairedFiles > 0 ? `${progress}, ${repairedFiles} repaired` : progress;
}

function roleText({ role, kind }: NodePicture, style: Style): string {
  if (role === "writer") return style.strong("primary");
  return kind === "learner" ? style.warn("learner") : "replica";
}

function lagText({ role, lagFrames }: NodePicture, style: Style): string {
  if (role === "writer" || lagFrames === undefined) return UNKNOWN;
  return lagFrames > LAG_FRAMES_MAX ? style.warn(countText(lagFrames)) : countText(lagFrames);
}

/** Only the writer knows the state of REPLICAOF. */
function followingText(nodes: readonly NodePicture[], style: Style): string {
  const info = nodes.find((node) => node.info.has("replicaof_state"))?.info;
  if (info === undefined) return "";
  const state = [info.get("replicaof_state"), info.get("replicaof_error")].filter(Boolean);
  const paint = info.get("replicaof_up") === "1" ? style.good : style.warn;
  return `, replica of ${info.get("replicaof_host")}:${info.get("replicaof_port")} (${paint(state.join(": "))})`;
}

/** A set's backup as its writer tells of it, or else as a replica has last heard. Undefined if no node has `backup-to`. */
function backupOf({ nodes }: Pick<SetPicture, "nodes">) {
  const info = nodes.find((node) => node.info.has("backup_behind"))?.info;
  if (info === undefined) return undefined;
  const secondsAgo = Number(info.get("backup_restorable_seconds_ago"));
  return {
    isBehind: info.get("backup_behind") === "1",
    secondsAgo: secondsAgo < 0 ? null : secondsAgo,
    error: info.get("backup_error") || null,
  };
}

/** Returns the line `backup ok`, if every set has a backup and no finding speaks against one. */
export function backupLine(
  { sets }: ClusterPicture,
  findings: readonly Finding[],
  style: Style,
): string[] {
  const ages = sets.flatMap((set) => backupOf(set)?.secondsAgo ?? []);
  const isDoubted = findings.some((it) => isGrave(it) && it.name.startsWith("backup-"));
  if (ages.length === 0 || ages.length < sets.length || isDoubted) return [];
  return [`backup ${style.good("ok")}: restorable up to ${durationText(Math.max(...ages))} ago`];
}

/** Returns the gateways that have a link to any node, by their addresses. */
function gatewaysOf(picture: ClusterPicture) {
  const parts = askedNodes(picture).flatMap(({ info }) =>
    new NodeReading(info, 0).list("cluster_gateway"),
  );
  return [...new Map(parts.map((each) => [each.get("id"), each])).values()]
    .map((each) => ({ address: each.get("address") ?? "", version: each.get("version") ?? "" }))
    .sort((a, b) => a.address.localeCompare(b.address, "en", { numeric: true }));
}

/** Returns no line without gateways. */
export function gatewayLine(picture: ClusterPicture): string[] {
  const names = gatewaysOf(picture).map(({ address }) => address);
  if (names.length === 0) return [];
  const rest = names.length > GATEWAYS_NAMED_MAX ? ", …" : "";
  return [
    `${counted(names.length, "gateway")}: ${names.slice(0, GATEWAYS_NAMED_MAX).join(", ")}${rest}`,
  ];
}

function healingOf({ nodes }: Pick<SetPicture, "nodes">) {
  const writer = nodes.find(({ role }) => role === "writer");
  const report = writer && readHealing(writer.info);
  if (report === undefined) return undefined;
  const next = nodes.find(({ id }) => id === report.nodeId);
  const name = next === undefined ? shortId(report.nodeId) : formatAddress(next);
  return { ...report, text: healingText(report, name, next && readRefusal(next.info)) };
}

/** `fail`: not all slots are served. `degraded`: they are, but there is a finding above a notice. */
export function headline(
  picture: ClusterPicture,
  style: Style,
  findings: readonly Finding[] = findingsIn(picture),
): string {
  const { sets, slotsServed, epoch, isOk } = picture;
  const nodes = allNodes(picture);
  const missing = nodes.filter(({ health, isReachable }) => health === "fail" || !isReachable);
  const serving = findings.some(isGrave) ? style.warn("degraded") : style.good("ok");
  const state = isOk ? serving : style.bad("fail");
  const gone = missing.length === 0 ? "" : style.bad(`, ${missing.length} of them missing`);
  const mode = picture.mode === "plain" ? ", plain mode" : "";
  return `cluster ${state}: ${slotsServed} of ${SLOT_COUNT} slots served, ${sets.length} replica set${sets.length === 1 ? "" : "s"}, ${nodes.length} node${nodes.length === 1 ? "" : "s"}${gone}, epoch ${epoch}${mode}${followingText(nodes, style)}`;
}

/** Returns the kinds of failure domains that get a column: zones if there is one, machines if there are several. */
function shownKinds({ layout }: ClusterPicture): DomainKind[] {
  const places = [...(layout?.nodes.values() ?? [])];
  const machines = new Set(places.flatMap(({ machine, isPresent }) => (isPresent ? machine : [])));
  return DOMAIN_KINDS.filter((kind) =>
    kind === "zone" ? domainsOf(places, kind).length > 0 : machines.size > 1,
  );
}

/** Every set with its nodes, and what they do now. */
export function statusTable(picture: ClusterPicture, style: Style): string {
  const { sets, layout } = picture;
  const kinds = shownKinds(picture);
  const heads = [
    ...["SET", "SLOTS", "NODE", "ADDRESS", "ROLE", "HEALTH", ">LAG", ">KEYS", ">OPS/S"],
    ...[">MEMORY", ">CLIENTS"],
    ...kinds.map((kind) => kind.toUpperCase()),
  ];
  const rows = sets.flatMap((set) =>
    set.nodes.map((node, at) => {
      const place = layout?.nodes.get(node.id);
      const isFirst = at === 0 || !style.isTerminal;
      return [
        isFirst ? shortId(set.id) : "",
        isFirst ? slotsText(set, style) : "",
        shortId(node.id),
        formatAddress(node),
        roleText(node, style),
        healthText(node, style) + scrubText(node),
        lagText(node, style),
        shown(keysOf(node), countText),
        shown(numberOf(node, "instantaneous_ops_per_sec"), countText),
        shown(numberOf(node, "used_memory_rss"), bytesText),
        shown(numberOf(node, "connected_clients"), countText),
        ...kinds.map((kind) => (place && domainName(place, kind)) || UNKNOWN),
      ];
    }),
  );
  return textTable(heads, rows, style);
}

/** Every node with its whole id. */
export function nodesTable({ sets }: ClusterPicture, style: Style): string {
  const heads = ["ID", "ADDRESS", "SET", ">EPOCH", "ROLE", "HEALTH", "VERSION", ">PID", ">UP"];
  const rows = sets.flatMap((set) =>
    set.nodes.map((node) => [
      node.id,
      formatAddress(node),
      shortId(set.id),
      `${set.epoch}`,
      roleText(node, style),
      healthText(node, style),
      node.info.get("dkv_version") ?? UNKNOWN,
      node.info.get("process_id") ?? UNKNOWN,
      shown(numberOf(node, "uptime_in_seconds"), durationText),
    ]),
  );
  return textTable(heads, rows, style);
}

/** Runs of slots in their order, and who has them. */
export function slotsTable({ sets }: ClusterPicture, style: Style): string {
  const heads = [">FIRST", ">LAST", ">COUNT", "SET", "PRIMARY", "REPLICAS"];
  const runs = sets.flatMap((set) => set.slots.map((span) => ({ set, span })));
  const rows = runs
    .toSorted((a, b) => a.span.start - b.span.start)
    .map(({ set, span }) => {
      const writer = writerOf(set);
      const replicas = set.nodes.filter((node) => node !== writer).map(formatAddress);
      return [
        `${span.start}`,
        `${span.end}`,
        `${slotCount([span])}`,
        shortId(set.id),
        writer === undefined ? style.bad("none") : formatAddress(writer),
        replicas.join(" "),
      ];
    });
  return textTable(heads, rows, style);
}

/** What `--json` prints: names stay as they are from release to release. */
export function pictureJson(picture: ClusterPicture) {
  const { layout } = picture;
  const risks = layout && risksOf(layout);
  return {
    state: picture.isOk ? "ok" : "fail",
    mode: picture.mode,
    epoch: picture.epoch,
    slots: { total: SLOT_COUNT, served: picture.slotsServed },
    gateways: gatewaysOf(picture),
    sets: picture.sets.map(({ id, epoch, slots, isDraining, nodes }) => ({
      ...{ id, epoch, slots: spansJson(slots), isDraining },
      healing: healingOf({ nodes }),
      backup: backupOf({ nodes }),
      atRisk: risks?.filter(({ setId }) => setId === id).map(({ kind }) => kind),
      nodes: nodes.map((node) => ({
        ...{ id: node.id, host: node.host, port: node.port, role: node.role, kind: node.kind },
        ...{ health: node.health, isReachable: hasAnswered(node) },
        diskHealth: node.info.get("disk_health"),
        scrub: scrubOf(node),
        lagFrames: node.lagFrames ?? null,
        keys: keysOf(node) ?? null,
        opsPerSecond: numberOf(node, "instantaneous_ops_per_sec") ?? null,
        memoryBytes: numberOf(node, "used_memory_rss") ?? null,
        clients: numberOf(node, "connected_clients") ?? null,
        version: node.info.get("dkv_version") ?? null,
        uptimeSeconds: numberOf(node, "uptime_in_seconds") ?? null,
        zone: layout?.nodes.get(node.id)?.zone,
        machine: layout?.nodes.get(node.id)?.machine,
      })),
    })),
  };
}
