/**
 * Chooses the users of a restore. They are the newest of the backup, since a user may have been deleted for the very writes that the
 * restore takes back.
 *
 * An earlier restore has continued the data in a new history, whose users are newer still. Such a successor began after the end of
 * its origin, unlike a drill beside a running server.
 */
import type { StoredLines } from "../../store/directory/users-file.ts";
import { readCatalog } from "../repository/catalog.ts";
import { DamagedObjectError } from "../repository/format.ts";
import { ignoreDamage, type Repository } from "../repository/repository.ts";
import { RestoreError } from "./restore-error.ts";

const NEWEST = Number.POSITIVE_INFINITY;

/** Returns the users at `atMs`, or without that the newest ones. Throws RestoreError if they are damaged. */
export async function restoredUsers(
  repository: Repository,
  history: string,
  atMs: number | undefined,
): Promise<StoredLines> {
  const later = atMs === undefined ? await successorsOf(repository, history) : [];
  try {
    for (const id of [...later, history]) {
      const users = (await repository.layoutAt(id, atMs ?? NEWEST))?.users;
      // A successor that was restored without users has changed none.
      if (users !== undefined) return new Map(users);
    }
    return new Map();
  } catch (cause) {
    if (!(cause instanceof DamagedObjectError)) throw cause;
    const advice =
      atMs === undefined
        ? "It has the newest users: --old-users takes those of the restored moment, and --no-users none"
        : "It has the users of that moment: --no-users restores the data without them";
    throw new RestoreError(`${cause.message}. ${advice}`, { cause });
  }
}

/** Returns the histories that have continued this one, the newest first. Each began after the end of the one before. */
async function successorsOf(repository: Repository, history: string): Promise<string[]> {
  const all = [];
  for (const id of await repository.historyIds())
    all.push(await repository.history(id).catch(ignoreDamage));
  const family = new Set([history]);
  const chain: string[] = [];
  let endMs: number | undefined;
  for (const each of all
    .filter((it) => it !== undefined)
    .sort((a, b) => a.createdMs - b.createdMs)) {
    if (each.origin === undefined || !family.has(each.origin.history)) continue;
    family.add(each.id);
    endMs ??= await endOf(repository, history);
    if (each.createdMs < endMs) continue;
    chain.unshift(each.id);
    endMs = await endOf(repository, each.id);
  }
  return chain;
}

async function endOf(repository: Repository, history: string): Promise<number> {
  const sets = await readCatalog(repository, history, { fromMs: NEWEST });
  return Math.max(0, ...sets.flatMap(({ spans }) => spans.map(({ untilMs }) => untilMs)));
}
