/** Which format a cluster's data has, and so which versions of dkv an operator can go back to. */

import { formatOfVersion } from "../../base/record/formats.ts";
import { formatAddress } from "../client/resp-client.ts";
import { type AskedNode, allNodes, askedNodes, type ClusterPicture } from "./cluster-poller.ts";

export interface WayBack {
  /** The highest format of any node's log. */
  readonly format: number;
  /** True if all sets that have slots and answer have `format`, no node is too old for its set, and no primary reads a later one. */
  readonly isFinalized: boolean;
  /** The oldest version of dkv that opens the directories of all nodes that report their format. */
  readonly oldestVersion: string;
  /** What the versions before that one lack. */
  readonly closedBy: string;
  /** The addresses of the nodes that answer and cannot read the data of their set. */
  readonly tooOld: readonly string[];
}

export const formatOf = ({ info }: AskedNode): number => Number(info.get("data_format") ?? 0);
export const latestOf = ({ info }: AskedNode): number =>
  Number(info.get("data_format_latest") ?? 0);
const versionOf = ({ info }: AskedNode): string => info.get("dkv_version") ?? "";
const oldestOf = ({ info }: AskedNode): string => info.get("data_oldest_version") ?? "";
export const sinceOf = ({ info }: AskedNode): string => info.get("data_format_latest_since") ?? "";

export const latestIn = (picture: ClusterPicture): number =>
  Math.max(1, ...askedNodes(picture).map(latestOf));

/** Spares have no data. */
export function holdersIn(picture: ClusterPicture): readonly AskedNode[] {
  return picture.isStandalone ? picture.others : allNodes(picture);
}

/**
 * Returns the nodes that answer and cannot read the format of their set. They exist if they went back while the only node with it was down.
 * That node sends them nothing, so they cannot form a quorum with it as the primary.
 */
function tooOldIn({ sets }: ClusterPicture): AskedNode[] {
  const readBy = (node: AskedNode) => latestOf(node) || formatOfVersion(versionOf(node));
  return sets.flatMap(({ nodes }) => {
    const format = Math.max(...nodes.map(formatOf));
    return nodes.filter((node) => versionOf(node) !== "" && readBy(node) < format);
  });
}

/** Returns undefined if no node with data reports its format. */
export function wayBackOf(picture: ClusterPicture): WayBack | undefined {
  const told = holdersIn(picture).filter((node) => formatOf(node) > 0);
  const [newest] = told.toSorted((a, b) =>
    oldestOf(b).localeCompare(oldestOf(a), "en", { numeric: true }),
  );
  if (newest === undefined) return undefined;
  const sets = picture.sets.filter(({ slots }) => slots.length > 0);
  // The primary comes first. During a failover another node speaks for its set.
  const speakers = sets.flatMap(({ nodes }) => nodes.find(({ isReachable }) => isReachable) ?? []);
  const format = Math.max(...told.map(formatOf));
  const isFinal = (node: AskedNode) => formatOf(node) === format && latestOf(node) === format;
  const tooOld = tooOldIn(picture).map(formatAddress);
  return {
    format,
    isFinalized: (picture.isStandalone ? told : speakers).every(isFinal) && tooOld.length === 0,
    oldestVersion: oldestOf(newest),
    closedBy: newest.info.get("data_oldest_version_for")!,
    tooOld,
  };
}

export function wayBackText({ format, isFinalized, oldestVersion, closedBy }: WayBack): string {
  const state = isFinalized ? "finalized" : "not finalized";
  return `data format ${format}, ${state}: dkv ${oldestVersion} or later opens it (${closedBy})`;
}

/** Returns a warning for each node that is too old for its set. The findings show only that its link is down. */
export function tooOldLines(picture: ClusterPicture): string[] {
  return tooOldIn(picture).map(
    (node) =>
      `${formatAddress(node)} runs dkv ${versionOf(node)}, which cannot read the latest format in its set. Upgrade it, or a failover may stop that set.`,
  );
}

/** Returns the lines of `cluster status`, if the format is known. */
export function wayBackLines(picture: ClusterPicture): string[] {
  const wayBack = wayBackOf(picture);
  return wayBack === undefined ? [] : [wayBackText(wayBack), ...tooOldLines(picture)];
}
