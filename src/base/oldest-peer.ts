/**
 * The oldest version of dkv that this one works with: as another node of its cluster, as the package on a machine of `cluster apply`,
 * and as the target of an import. Data is not limited by it: the directories, backups and documents of all versions are read.
 */

export const OLDEST_PEER = "0.14.0";

export const UPGRADE_ADVICE = `Upgrade all nodes to ${OLDEST_PEER} first, or stop them all and upgrade them together`;

export function isTooOld(version: string): boolean {
  return Bun.semver.satisfies(version, `<${OLDEST_PEER}`);
}

/** Completes "the node runs …". */
export function tooOldText(version: string): string {
  return `dkv ${version}, and this version works only with ${OLDEST_PEER} or later`;
}
