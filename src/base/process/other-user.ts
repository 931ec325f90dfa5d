/** Lets a process of root prepare files for a service's user, and then continue as that user. Failures are the system's own errors. */
import * as fs from "node:fs";
import { join } from "node:path";

export interface SystemUser {
  readonly uid: number;
  /** The primary one first. */
  readonly groups: readonly number[];
}

/** Returns undefined if there is no such path. */
export function ownerOf(path: string): SystemUser | undefined {
  const stats = fs.statSync(path, { throwIfNoEntry: false });
  return stats && { uid: stats.uid, groups: [stats.gid] };
}

/** Makes a directory for this user alone. One that exists only gets that owner. */
export function makeDirectoryFor(path: string, user: SystemUser | undefined): void {
  fs.mkdirSync(path, { recursive: true, mode: 0o700 });
  if (user !== undefined) fs.lchownSync(path, user.uid, user.groups[0]!);
}

/** Gives `tree` to the user, and becomes that user for the rest of the process. REQUIRES: no other user can write in `tree`. */
export function becomeUser({ uid, groups }: SystemUser, tree: string): void {
  if (uid === process.geteuid!()) return;
  for (const name of [...fs.readdirSync(tree, { recursive: true }), "."])
    fs.lchownSync(join(tree, `${name}`), uid, groups[0]!);
  process.setgroups!([...groups]);
  process.setgid!(groups[0]!);
  process.setuid!(uid);
}

/** For libraries that read the process's own variables. */
export function adoptVariables(variables: Readonly<Record<string, string>>): void {
  Object.assign(process.env, variables);
}
