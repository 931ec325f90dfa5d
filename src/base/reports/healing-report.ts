/** Puts the fields of INFO about a set that lacks a member into words, for `dkv cluster status` and the console. */
import { bytesText, durationText } from "../text/figures.ts";

/**
 *     absent        no node that could take the place answers
 *     waiting       a node needs a copy, which has not begun
 *     refused       it has not taken its copy
 *     copying       it receives tables
 *     catching-up   it receives log
 *     stuck         it answers, but stores none of the log
 */
type HealingReason = "absent" | "waiting" | "refused" | "copying" | "catching-up" | "stuck";

/** "old-copy": the copy fits only in place of the node's old data, which has to stay for now. */
type RefusalReason = "disk" | "old-copy" | "hash";

export interface HealingReport {
  readonly lackingCount: number;
  readonly reason: HealingReason;
  /** The node that is to become a member next; empty if none is heard. */
  readonly nodeId: string;
  readonly doneBytes: number;
  readonly totalBytes: number;
  /** For the copy, or for the log after it; undefined if not known. */
  readonly secondsLeft: number | undefined;
  /** True while writes have a limit for its sake. */
  readonly isSlowing: boolean;
}

export interface CopyRefusal {
  readonly reason: RefusalReason;
  /** The disk needs so much more free space. */
  readonly lackingBytes: number;
}

type Info = ReadonlyMap<string, string>;

/** Returns undefined unless `info` is that of a writer whose set lacks a member. */
export function readHealing(info: Info): HealingReport | undefined {
  const reason = info.get("cluster_healing") as HealingReason | undefined;
  if (reason === undefined) return undefined;
  const seconds = Number(info.get("cluster_healing_eta_seconds"));
  return {
    lackingCount: Number(info.get("cluster_members_lacking")),
    reason,
    nodeId: info.get("cluster_healing_node") ?? "",
    doneBytes: Number(info.get("cluster_healing_done_bytes")),
    totalBytes: Number(info.get("cluster_healing_bytes")),
    secondsLeft: seconds >= 0 ? seconds : undefined,
    isSlowing: info.get("cluster_healing_slows_writes") === "1",
  };
}

export function readRefusal(info: Info): CopyRefusal | undefined {
  const reason = info.get("cluster_copy_refused") as RefusalReason | undefined;
  return reason && { reason, lackingBytes: Number(info.get("cluster_copy_lacking_bytes")) };
}

/** `name` and `refusal` are those of the node that the report names. */
export function healingText(report: HealingReport, name: string, refusal?: CopyRefusal): string {
  const { reason, doneBytes, totalBytes, secondsLeft, isSlowing } = report;
  if (reason === "absent") return "no node for it answers. Start the missing node, or an empty one";
  if (reason === "waiting") return `${name} waits for a copy`;
  if (reason === "refused") return `${name} takes no copy. ${refusalText(refusal)}`;
  if (reason === "stuck")
    return `${name} answers, but stores no writes. Check its disk and its log`;
  const percent = Math.floor((100 * doneBytes) / Math.max(1, totalBytes));
  const work = reason === "copying" ? "receives a copy" : "catches up";
  const left = secondsLeft === undefined ? "" : `, ${durationText(secondsLeft)} left`;
  const slowed = isSlowing ? "; writes are slowed for it" : "";
  return `${name} ${work}, ${percent} % of ${bytesText(totalBytes)}${left}${slowed}`;
}

function refusalText(refusal: CopyRefusal | undefined): string {
  if (refusal === undefined) return "Its log has the reason";
  if (refusal.reason === "hash") return "Its data is of another cluster: empty its directory";
  const space = `${bytesText(refusal.lackingBytes)} on its disk`;
  if (refusal.reason === "disk") return `Free ${space}`;
  return `Its old data stays until two members and ZooKeeper work without it: start them, or free ${space}`;
}
