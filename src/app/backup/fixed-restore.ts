/**
 * The restore of a cluster with all choices made: the frame and the slots of each set, and the new cluster's id.
 *
 * ZooKeeper keeps it for the calls on all machines (restore-cluster.ts), or a file does (`--plan`). With the file, each set can be
 * restored before there is an ensemble, and while the old cluster still runs.
 */
import { z } from "zod";
import { chainTo } from "../../backup/repository/catalog.ts";
import type { BackupLayout } from "../../backup/repository/documents.ts";
import { ignoreDamage, type Repository } from "../../backup/repository/repository.ts";
import { type ClusterPlan, latestMsOf } from "../../backup/restore/cluster-plan.ts";
import { RestoreError } from "../../backup/restore/restore-error.ts";
import { checkPoint } from "../../backup/restore/restore-set.ts";
import { countKeys } from "../../backup/restore/restored-store.ts";
import { restoredUsers } from "../../backup/restore/restored-users.ts";
import { readTextFile } from "../../base/disk/text-file.ts";
import { DOCUMENT_BYTES_MAX } from "../../cluster/coordination/coordinator.ts";
import { ID } from "../../cluster/coordination/paths.ts";
import type { RestoredShape } from "../../cluster/formation/restored-cluster.ts";
import { readRestoredSetNote, writeRestoredSetNote } from "../../cluster/formation/restored-set.ts";
import { setIdOf } from "../../cluster/formation/retired-set.ts";
import { FRAME_BYTES_MAX } from "../../cluster/member/frame-shipper.ts";
import { RESTORED_FILE } from "../../store/directory/layout.ts";
import { restoreCutSet, type SetsRestore } from "./restore-sets.ts";

const ID_BYTES = 20;
/** For the backup of a server by itself: the defaults of the directives. */
const DEFAULT_COPIES = { replicationFactor: 3, writeQuorum: 2 };

const count = z.int().min(0);
export const recordSchema = z.object({
  format: z.literal(1),
  repository: z.string(),
  /** The options that chose the moment, as they were typed. */
  request: z.string(),
  history: z.string(),
  momentMs: z.number(),
  mode: z.enum(["plain", "sharded"]),
  slotHash: z.enum(["crc32", "crc16"]),
  databases: count.optional(),
  hasUsers: z.boolean(),
  /** Missing: the users are the newest of the backup when the cluster is made. */
  hasOldUsers: z.literal(true).optional(),
  sets: z.array(
    z.object({
      point: z.object({
        history: z.string(),
        set: z.string(),
        line: z.string(),
        index: count,
        timeMs: z.number().optional(),
      }),
      slots: z.array(z.object({ start: count, end: count })).readonly(),
      replicationFactor: count,
      writeQuorum: count,
    }),
  ),
});

const fixedSchema = z.object({ clusterId: z.string().regex(ID), plan: recordSchema });

/** The content of the document /restore. */
export type RecordedPlan = z.infer<typeof recordSchema>;

export type FixedRestore = z.infer<typeof fixedSchema>;

export interface CopiesWish {
  readonly replicationFactor?: number | undefined;
  readonly writeQuorum?: number | undefined;
}

export interface FixingParts extends SetsRestore {
  /** Empty if no option chose a moment. */
  readonly request: string;
}

/** Makes the checks that need no table and no frame. Throws RestoreError. */
export async function fixRestore(
  { repository, request, skipsUsers, takesOldUsers }: FixingParts,
  cut: ClusterPlan,
  copies: CopiesWish,
): Promise<FixedRestore> {
  const { slotHash } = await repository.history(cut.history);
  const layout = await layoutOf(repository, cut);
  const plan: RecordedPlan = {
    format: 1,
    repository: repository.id,
    request,
    history: cut.history,
    momentMs: cut.momentMs,
    // A layout may be some seconds late. A plain set shows all that a sharded one of all slots has.
    mode: layout.mode === "sharded" || cut.sets.length > 1 ? "sharded" : "plain",
    slotHash,
    databases: layout.databases,
    hasUsers: skipsUsers !== true && (await usersOf(repository, cut, takesOldUsers)).size > 0,
    ...(takesOldUsers && { hasOldUsers: true }),
    sets: cut.sets.map((set) => ({ ...set, ...copiesOf(layout, set.point.set, copies) })),
  };
  if (Buffer.byteLength(JSON.stringify(plan)) > DOCUMENT_BYTES_MAX)
    throw new RestoreError(
      `the plan for ${plan.sets.length} sets does not fit a document of ZooKeeper: restore into one server, without --cluster`,
    );
  await segmentBytesOf(repository, plan, layout);
  for (const { point } of cut.sets) await checkPoint(repository, point);
  return { clusterId: newId(repository), plan };
}

/** Reads what `--dry-run --json` has printed. Throws RestoreError. */
export function readFixedRestore(file: string): FixedRestore {
  try {
    return fixedSchema.parse(JSON.parse(readTextFile(file)));
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    throw new RestoreError(
      `${file} ${code === undefined ? "is no plan" : `cannot be read (${code})`}: name a file with the output of --cluster --dry-run --json`,
      { cause },
    );
  }
}

/** Returns the bytes of each set's tables, without the log after them. */
export async function bytesOfSets(repository: Repository, plan: RecordedPlan): Promise<number[]> {
  const sizes = [];
  for (const { point } of plan.sets) {
    const { tables } = await repository.readBaseObject((await chainTo(repository, point)).base);
    sizes.push(tables.reduce((sum, { bytes }) => sum + bytes, 0));
  }
  return sizes;
}

/** Returns the ids of the histories that began after this one. */
export async function historiesAfter(repository: Repository, history: string): Promise<string[]> {
  const { createdMs } = await repository.history(history);
  const later = [];
  for (const id of await repository.historyIds()) {
    const other = await repository.history(id).catch(ignoreDamage);
    if (other !== undefined && other.createdMs > createdMs) later.push(id);
  }
  return later;
}

/** Returns what the new cluster's documents say. Throws RestoreError. */
export async function shapeOf(
  repository: Repository,
  plan: RecordedPlan,
): Promise<Omit<RestoredShape, "clusterId">> {
  const { hashSeed } = await repository.history(plan.history);
  const layout = await layoutOf(repository, plan);
  return {
    hashSeed: { low: hashSeed[0], high: hashSeed[1] },
    segmentBytes: await segmentBytesOf(repository, plan, layout),
    slotHash: plan.slotHash,
    mode: plan.mode,
    databases: plan.databases,
    users: plan.hasUsers ? await usersOf(repository, plan, plan.hasOldUsers) : new Map(),
    sets: plan.sets,
  };
}

/** Returns the number of the set to restore, from 1. Throws RestoreError unless there is such a set. */
export function setNumberOf({ sets: { length } }: RecordedPlan, given: number | undefined): number {
  const number = given ?? 1;
  if (number > length || (given === undefined && length > 1))
    throw new RestoreError(
      `the cluster has ${length === 1 ? "one replica set" : `${length} replica sets`}: give --set a number from 1 to ${length}`,
    );
  return number;
}

/** Returns the number of the set's keys, or undefined if the directory has that set already. Throws RestoreError. */
export async function restoreFixedSet(
  parts: SetsRestore,
  { clusterId, plan }: FixedRestore,
  { number, directory }: { readonly number: number; readonly directory: string },
): Promise<number | undefined> {
  const { fileSystem, repository } = parts;
  const setId = setIdOf(clusterId, number - 1);
  if (
    fileSystem.exists(`${directory}/${RESTORED_FILE}`) &&
    readRestoredSetNote(fileSystem, directory)?.setId === setId
  )
    return undefined;
  const nodeId = newId(repository);
  let keyCount = 0;
  // The users are in ZooKeeper.
  await restoreCutSet({ ...parts, skipsUsers: true, request: setId }, plan.sets[number - 1]!, {
    directory,
    name: `set ${number}`,
    use: async (store) => {
      keyCount = await countKeys(store);
      await writeRestoredSetNote(fileSystem, directory, { nodeId, clusterId, setId });
    },
  });
  return keyCount;
}

function newId(repository: Repository): string {
  return Buffer.from(repository.random(ID_BYTES)).toString("hex");
}

function usersOf(repository: Repository, cut: ClusterPlan, isOld: boolean | undefined) {
  return restoredUsers(repository, cut.history, isOld ? latestMsOf(cut) : undefined);
}

async function layoutOf(repository: Repository, cut: ClusterPlan): Promise<BackupLayout> {
  const layout = await repository.layoutAt(cut.history, latestMsOf(cut));
  if (layout !== undefined) return layout;
  throw new RestoreError(
    "the backup does not have the cluster's mode and users yet: restore into one server, without --cluster",
  );
}

/** A set keeps its copies unless the operator names others. The write quorum of another number of copies is a majority. */
function copiesOf({ sets }: BackupLayout, setId: string, wish: CopiesWish) {
  const before = sets.find(({ id }) => id === setId) ?? sets[0];
  const formerFactor = before?.replicationFactor ?? DEFAULT_COPIES.replicationFactor;
  const replicationFactor = wish.replicationFactor ?? formerFactor;
  const formerQuorum = before?.writeQuorum ?? DEFAULT_COPIES.writeQuorum;
  const writeQuorum =
    wish.writeQuorum ??
    (replicationFactor === formerFactor ? formerQuorum : Math.floor(replicationFactor / 2) + 1);
  if (writeQuorum > replicationFactor)
    throw new RestoreError(
      `--write-quorum ${writeQuorum} is more than the ${replicationFactor} copies: lower it, or raise --replication-factor`,
    );
  return { replicationFactor, writeQuorum };
}

/** Each node needs room for the frames of every restored log. */
async function segmentBytesOf(
  repository: Repository,
  { sets }: RecordedPlan,
  layout: BackupLayout,
): Promise<number> {
  let bytes = layout.segmentBytes ?? 0;
  for (const { point } of bytes === 0 ? sets : [])
    bytes = Math.max(
      bytes,
      (await repository.readBase((await chainTo(repository, point)).base)).segmentBytes,
    );
  if (bytes <= FRAME_BYTES_MAX) return bytes;
  throw new RestoreError(
    `the backup has log segments of ${bytes} bytes, and a cluster takes at most 64mb: restore into one server, and copy its keys with dkv import`,
  );
}
