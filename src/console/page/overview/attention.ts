/**
 * What needs attention, in words: the alarms of docs/monitoring.md, each with what to do. Nodes or sets with the same trouble
 * share one concern. Text between backticks is a command or a directive.
 */
import { healingText } from "../../../base/slots/healing-report.ts";
import { SLOT_COUNT } from "../../../base/slots/slot.ts";
import { countOf as countSlots } from "../../../base/slots/slot-moves.ts";
import { slotCount } from "../../../base/slots/slot-ranges.ts";
import type {
  NodeFigures,
  Overview,
  OverviewNode,
  OverviewSet,
} from "../../api/overview-answer.ts";
import { shortId } from "../actions/names.ts";
import { bytesText, countOf, countText, durationText } from "../ui/figures.ts";
import { listText, nodesIn } from "./names.ts";

export interface Concern {
  /** bad: clients notice it, or data is in danger. warn: it may come to that. neutral: work is under way. */
  readonly tone: "bad" | "warn" | "neutral";
  readonly title: string;
  readonly advice: string;
}

/** As in `dkv cluster status`. */
export const LAG_FRAMES_MAX = 1000;
const DAY_MS = 86_400_000;
const CERTIFICATE_MS_MIN = 14 * DAY_MS;
const DATA_SHARE_MAX = 0.8;
const CLIENTS_SHARE_MAX = 0.9;
const DISK_FACTOR_MIN = 2;
const DISK_SHARE_MIN = 0.1;
const TONES = ["bad", "warn", "neutral"];
const BOOT_ID = /^([0-9a-f]{8})-[0-9a-f-]{27}$/;

interface Rule<Subject> {
  readonly tone: Concern["tone"];
  /** The words after one subject, and after several. */
  readonly says: readonly [one: string, several: string];
  readonly advice: string;
  /** Returns false if the rule does not apply; else true, or a detail for the operator. */
  finds(subject: Subject, overview: Overview): boolean | string | undefined;
}

interface SetState extends OverviewSet {
  readonly nodes: readonly OverviewNode[];
  readonly writer: OverviewNode | undefined;
  /** The members that are not known to be away. */
  readonly copies: number;
  readonly backup: NodeFigures["backup"];
}

export function stateOf(overview: Overview, set: OverviewSet): SetState {
  const nodes = nodesIn(overview, set);
  const writer = nodes.find(({ id }) => id === set.writerId);
  const copies = nodes.filter(({ role, health }) => role !== "learner" && health === "up").length;
  const backup = [writer, ...nodes].find((node) => node?.figures?.backup)?.figures?.backup;
  return { ...set, nodes, writer, copies, backup };
}

/** Returns true if the set has a writer that is there, and does not say otherwise itself. */
export function isServed({ writer }: SetState): boolean {
  return writer?.health === "up" && writer.figures?.writes !== "not-writer";
}

const lacksQuorum = (set: SetState) => set.writer?.figures?.writes === "no-replicas";

function riskDetail({ risk }: SetState): string | undefined {
  const names = risk?.names.map((name) => name.replace(BOOT_ID, "$1"));
  return risk && `${risk.kind} ${listText(names!, "or")}`;
}

/** Returns undefined unless a node is there to become the set's next member. */
function healingDetail({ writer, nodes }: SetState): string | undefined {
  const report = writer?.figures?.healing;
  const next = nodes.find(({ id }) => id === report?.nodeId);
  return report && next && healingText(report, next.address, next.figures?.copyRefusal);
}

const SET_RULES: readonly Rule<SetState>[] = [
  {
    tone: "bad",
    says: ["has no primary that answers", "have no primary that answers"],
    advice:
      "A replica takes over within seconds if most members run. Otherwise start the missing nodes, or follow docs/recovery.md.",
    finds: (set) => !isServed(set),
  },
  {
    tone: "bad",
    says: ["has too few copies to take writes", "have too few copies to take writes"],
    advice: "Start the missing nodes. If they are gone for good, follow docs/recovery.md.",
    finds: (set) => lacksQuorum(set) && `a write needs ${set.writeQuorum}`,
  },
  {
    tone: "warn",
    says: ["lacks a copy", "lack a copy"],
    advice: "The node becomes a member by itself when it has all data.",
    finds: healingDetail,
  },
  {
    tone: "warn",
    says: ["lacks a copy", "lack a copy"],
    advice: "Start the missing node, or an empty one, which joins by itself.",
    finds(set) {
      const { copies, replicationFactor, writeQuorum } = set;
      if (!isServed(set) || lacksQuorum(set) || copies >= replicationFactor) return false;
      if (healingDetail(set) !== undefined) return false;
      const danger = copies <= writeQuorum ? ", so one more failure would stop it" : "";
      return `it has ${copies} of ${replicationFactor}${danger}`;
    },
  },
  {
    tone: "warn",
    says: ["would stop with one zone or machine", "would stop with one zone or machine"],
    advice: "`dkv cluster mend --dry-run` shows what helps.",
    finds: (set) => isServed(set) && set.copies >= set.replicationFactor && riskDetail(set),
  },
  {
    tone: "warn",
    says: ["has no backup, though others have", "have no backup, though others have"],
    advice: "Give every node the same `backup-to`.",
    finds: (set, { nodes }) =>
      set.writer?.figures !== undefined &&
      set.backup === undefined &&
      nodes.some(({ figures }) => figures?.backup),
  },
];

const BACKUP_RULES: readonly Rule<NonNullable<NodeFigures["backup"]>>[] = [
  {
    tone: "bad",
    says: ["has a backup that is behind", "have backups that are behind"],
    advice: "Newer writes would be lost with the disks. Check the repository of `backup-to`.",
    finds({ isBehind, ageSeconds, error }) {
      if (!isBehind || ageSeconds === undefined) return false;
      return [`restorable up to ${durationText(ageSeconds)} ago`, error].filter(Boolean).join("; ");
    },
  },
  {
    tone: "warn",
    says: ["has nothing to restore yet", "have nothing to restore yet"],
    advice: "Wait for the first base of the backup, or check the repository of `backup-to`.",
    finds: ({ ageSeconds, error }) => ageSeconds === undefined && (error || true),
  },
  {
    tone: "warn",
    says: ["has a backup that fails", "have backups that fail"],
    advice: "Check the repository of `backup-to`. dkv tries again by itself.",
    finds: ({ isBehind, ageSeconds, error }) => !isBehind && ageSeconds !== undefined && error,
  },
  {
    tone: "warn",
    says: ["keeps much log for the backup", "keep much log for the backup"],
    advice: "At `backup-log-max` the backup gets a gap. Raise it, or speed up the repository.",
    finds: ({ pendingShare }) => pendingShare > 0.5 && `${Math.round(100 * pendingShare)} %`,
  },
  {
    tone: "warn",
    says: ["has a gap in its backup", "have gaps in their backups"],
    advice: "Moments within a gap cannot be restored. `dkv backup list` shows those that can.",
    finds: ({ gaps }) => gaps > 0,
  },
];

const NODE_RULES: readonly Rule<OverviewNode>[] = [
  {
    tone: "warn",
    says: ["is down", "are down"],
    advice: "Start dkv there again, or remove a node that is gone for good with `CLUSTER FORGET`.",
    finds: ({ health }) => health === "down",
  },
  {
    tone: "warn",
    says: ["does not answer", "do not answer"],
    advice: "Check the process, its machine, and the network to its peer port.",
    finds: ({ health, problem = "" }) =>
      health === "silent" && (/^(UNKNOWN|TRYAGAIN|$)/.test(problem) || problem),
  },
  {
    tone: "warn",
    says: ["is cut off from its primary", "are cut off from their primaries"],
    advice: "Check the network between the peer ports.",
    finds: ({ health, isUnheard }) => health === "up" && isUnheard,
  },
  {
    tone: "warn",
    says: ["lags behind its primary", "lag behind their primaries"],
    advice: "If the lag keeps growing, check the disk and the network there.",
    finds: ({ health, role, lagFrames = 0 }) =>
      health === "up" &&
      role === "replica" &&
      lagFrames > LAG_FRAMES_MAX &&
      countOf(lagFrames, "frame"),
  },
];

function isDiskShort({ diskFreeBytes, diskFreeMinBytes = 0, dataBytes }: NodeFigures): boolean {
  const bytesMin = Math.max(DISK_FACTOR_MIN * diskFreeMinBytes, DISK_SHARE_MIN * dataBytes);
  return diskFreeBytes !== undefined && diskFreeBytes < bytesMin;
}

function isNearLimit({ dataBytes, dataLimitBytes }: NodeFigures): boolean {
  return dataLimitBytes > 0 && dataBytes > DATA_SHARE_MAX * dataLimitBytes;
}

const isAtLimit = (it: NodeFigures) => it.areWritesRefused && isNearLimit(it) && !isDiskShort(it);
const limitText = (it: NodeFigures) =>
  `${bytesText(it.dataBytes)} of ${bytesText(it.dataLimitBytes)}`;
const freeText = ({ diskFreeBytes }: NodeFigures) =>
  diskFreeBytes === undefined || `${bytesText(diskFreeBytes)} free`;

const FIGURE_RULES: readonly Rule<NodeFigures>[] = [
  {
    tone: "bad",
    says: ["has a stalled disk", "have stalled disks"],
    advice: "A read, write or sync does not return. Look at the disk or volume.",
    finds: (it) => it.diskHealth === "stalled",
  },
  {
    tone: "bad",
    says: ["has corrupt data", "have corrupt data"],
    advice: "A replica takes a copy from a sound primary. If there is none, restore a backup.",
    finds: (it) => it.diskHealth === "corrupt",
  },
  {
    tone: "bad",
    says: ["refuses writes for lack of disk space", "refuse writes for lack of disk space"],
    advice: "Free some space, or delete keys. Reads continue.",
    finds: (it) => it.areWritesRefused && !isAtLimit(it) && freeText(it),
  },
  {
    tone: "bad",
    says: ["refuses writes at `max-data`", "refuse writes at `max-data`"],
    advice: "Delete keys, raise `max-data`, or choose a `maxmemory-policy` that evicts.",
    finds: (it) => isAtLimit(it) && limitText(it),
  },
  {
    tone: "warn",
    says: ["has repaired damaged files", "have repaired damaged files"],
    advice: "Check the disk. The log names the files.",
    finds: ({ repairedFiles = 0 }) => repairedFiles > 0 && countOf(repairedFiles, "file"),
  },
  {
    tone: "warn",
    says: ["has a nearly full disk", "have nearly full disks"],
    advice: "Free some space: writes are refused below `min-free-disk`.",
    finds: (it) => !it.areWritesRefused && isDiskShort(it) && freeText(it),
  },
  {
    tone: "warn",
    says: ["is near `max-data`", "are near `max-data`"],
    advice: "Writes are refused at 90 %. Delete keys, or raise `max-data`.",
    finds: (it) => !it.areWritesRefused && !it.canEvict && isNearLimit(it) && limitText(it),
  },
  {
    tone: "warn",
    says: ["has no session with ZooKeeper", "have no session with ZooKeeper"],
    advice: "Primaries continue, but none is replaced meanwhile. Check ZooKeeper and the network.",
    finds: ({ coordination }, overview) =>
      overview.coordination !== "lost" && coordination !== "" && coordination !== "connected",
  },
  {
    tone: "warn",
    says: ["slows writes down", "slow writes down"],
    advice: "The disk cannot follow the writes. If this lasts, write less or use a faster disk.",
    finds: ({ writePressure }) => writePressure > 0,
  },
  {
    tone: "warn",
    says: ["has started a move of slots again", "have started moves of slots again"],
    advice: "The log has the cause, after `a move of slots starts again`.",
    finds: ({ isRestartingMove }) => isRestartingMove,
  },
  {
    tone: "warn",
    says: ["has met a bug", "have met a bug"],
    advice: "The command was taken back. Report the stack that the log has.",
    finds: ({ internalErrors }) => internalErrors > 0 && countOf(internalErrors, "internal error"),
  },
  {
    tone: "warn",
    says: ["drops published messages", "drop published messages"],
    advice: "Look for a slow node, or a primary without its quorum.",
    finds: ({ isDroppingMessages }) => isDroppingMessages,
  },
  {
    tone: "warn",
    says: ["is near `maxclients`", "are near `maxclients`"],
    advice: "Close idle connections, or raise `maxclients`.",
    finds: ({ clients, clientsMax }) =>
      clientsMax > 0 &&
      clients >= CLIENTS_SHARE_MAX * clientsMax &&
      `${countText(clients)} of ${countText(clientsMax)}`,
  },
  {
    tone: "warn",
    says: ["needs a new certificate", "need a new certificate"],
    advice: "Replace the files: docs/tls.md.",
    finds({ certificateEndMs = Number.POSITIVE_INFINITY }, { nowMs }) {
      const leftMs = certificateEndMs - nowMs;
      if (leftMs <= 0) return "it has expired";
      return leftMs < CERTIFICATE_MS_MIN && `it expires in ${durationText(leftMs / 1000)}`;
    },
  },
  {
    tone: "warn",
    says: ["does not follow its master", "do not follow their master"],
    advice: "A first copy takes its time. Otherwise check the master, or run `REPLICAOF NO ONE`.",
    finds: ({ following: it }) =>
      it?.isUp === false && [it.master, it.state, it.error].filter(Boolean).join(", "),
  },
  {
    tone: "neutral",
    says: ["takes an import", "take an import"],
    advice:
      "Nothing is evicted and no slot moves meanwhile. If the tool has ended, run `dkv import --end`.",
    finds: ({ feeds, following }, { nodes }) =>
      feeds > 0 && !following && !nodes.some(({ figures }) => figures?.following),
  },
  {
    tone: "neutral",
    says: ["receives a copy of the data", "receive a copy of the data"],
    advice: "A node counts for the quorum when it has caught up.",
    finds: ({ copiedShare }) => copiedShare !== undefined && `${Math.floor(100 * copiedShare)} %`,
  },
  {
    tone: "neutral",
    says: ["verifies its files", "verify their files"],
    advice: "`SCRUB` has started this. Clients continue.",
    finds: ({ scrubPercent }) => scrubPercent !== undefined && `${scrubPercent} %`,
  },
  {
    tone: "neutral",
    says: ["is loading data", "are loading data"],
    advice: "Clients get `-LOADING` until that ends.",
    finds: ({ isLoading }) => isLoading,
  },
];

/** Returns one concern for each rule that applies to any of the subjects. */
function apply<Subject>(
  rules: readonly Rule<Subject>[],
  noun: "Set" | "Node",
  subjects: readonly (readonly [name: string, subject: Subject | undefined])[],
  overview: Overview,
): Concern[] {
  return rules.flatMap(({ tone, says, advice, finds }) => {
    const found = subjects.flatMap(([name, subject]) => {
      const detail = subject !== undefined && finds(subject, overview);
      return detail ? { name, detail: detail === true ? "" : detail } : [];
    });
    const [first] = found;
    if (first === undefined) return [];
    if (found.length === 1) {
      const subject = overview.mode === "single" ? "This server" : `${noun} ${first.name}`;
      return {
        tone,
        advice,
        title: `${subject} ${says[0]}${first.detail && `: ${first.detail}`}.`,
      };
    }
    const names = listText(found.map(({ name }) => name));
    const example = first.detail && `${first.name}: ${first.detail}. `;
    return { tone, title: `${noun}s ${names} ${says[1]}.`, advice: example + advice };
  });
}

/** Returns true if no other node answers, though some seem to run. Then the fault is likely at this node. */
function isIsolated({ nodes, nodeId }: Overview): boolean {
  const others = nodes.filter(({ id }) => id !== nodeId).map(({ health }) => health);
  return !others.includes("up") && others.filter((health) => health === "silent").length > 1;
}

function clusterConcerns(overview: Overview): Concern[] {
  const { mode, coordination, sets, nodes, lacks, nodeId } = overview;
  const concerns: Concern[] = [];
  const add = (tone: Concern["tone"], title: string, advice: string) =>
    concerns.push({ tone, title, advice });
  if (isIsolated(overview)) {
    const advice =
      "It is cut off, or all others have stopped. Open the console of another node before you change anything.";
    add("bad", "This node reaches no other node.", advice);
  }
  if (coordination === "lost") {
    const advice =
      "Correct the directive `zookeeper`, or run `dkv cluster recover` if its data is lost.";
    add("bad", "ZooKeeper does not have this cluster.", advice);
  }
  if (coordination === "away") {
    const isTold = nodes.some(({ id, figures }) => id === nodeId && figures !== undefined);
    const title = "Roles and slots may be out of date: this node does not reach ZooKeeper.";
    add(isTold ? "neutral" : "warn", title, "A node that reaches it shows them as they are.");
  }
  if (mode === "single" || lacks.includes("cluster|nodes")) return concerns;
  const unowned = SLOT_COUNT - sets.reduce((sum, { slots }) => sum + slotCount(slots), 0);
  if (sets.length === 0)
    add("bad", "No replica set has been formed yet.", "Start the other nodes of the first sets.");
  else if (unowned > 0)
    add(
      "bad",
      `No set has ${countOf(unowned, "slot")}.`,
      "If this lasts, follow docs/recovery.md.",
    );
  const moving = countSlots(overview.moves);
  if (moving > 0)
    add(
      "neutral",
      `${countOf(moving, "slot")} to move.`,
      "Clients continue. The map below shows the progress.",
    );
  const running = nodes.filter(({ health }) => health !== "down");
  const versions = [...new Set(running.map(({ version }) => version))].toSorted();
  if (versions.length > 1)
    add(
      "neutral",
      `The nodes run dkv ${listText(versions)}.`,
      "Upgrade the older ones, one at a time.",
    );
  return concerns;
}

/** Returns the concerns, the gravest first. */
export function concernsOf(overview: Overview): Concern[] {
  const { nodes, mode } = overview;
  const sets = overview.sets.map((set) => [shortId(set.id), stateOf(overview, set)] as const);
  const named = nodes.map((node) => [node.address, node] as const);
  const figures = nodes.map(({ address, figures }) => [address, figures] as const);
  const isAlone = mode === "single" || sets.length === 0;
  const backups = isAlone
    ? figures.map(([name, it]) => [name, it?.backup] as const)
    : sets.map(([name, { backup }]) => [name, backup] as const);
  return [
    ...clusterConcerns(overview),
    // An isolated node knows nothing of the sets, and must not send the operator to a recovery.
    ...apply(SET_RULES, "Set", isIsolated(overview) ? [] : sets, overview),
    ...apply(NODE_RULES, "Node", named, overview),
    ...apply(FIGURE_RULES, "Node", figures, overview),
    ...apply(BACKUP_RULES, isAlone ? "Node" : "Set", backups, overview),
  ].toSorted((a, b) => TONES.indexOf(a.tone) - TONES.indexOf(b.tone));
}
