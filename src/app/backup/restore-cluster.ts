/**
 * `dkv restore --cluster`: restores a backup as a new cluster, on as many machines as it has replica sets.
 *
 *     the first call            cuts the backup, and makes the cluster's documents with that plan in ZooKeeper
 *     a call with a directory   restores one set by the plan; a node that starts there brings the set its data
 *
 * Every call may be repeated, and prints what is left to do.
 */
import { momentText } from "../../backup/restore/moment-text.ts";
import { RestoreError } from "../../backup/restore/restore-error.ts";
import { slotCount } from "../../base/slots/slot-ranges.ts";
import { counted, countText } from "../../base/text/figures.ts";
import type { Coordinator } from "../../cluster/coordination/coordinator.ts";
import type { ZookeeperCoordinator } from "../../cluster/coordination/zookeeper-coordinator.ts";
import {
  isAwaitingData,
  makeRestoredCluster,
  type RestoredCluster,
  readRestoredCluster,
} from "../../cluster/formation/restored-cluster.ts";
import type { StoredLines } from "../../store/directory/users-file.ts";
import {
  type CopiesWish,
  type FixedRestore,
  type FixingParts,
  type RecordedPlan,
  recordSchema,
  setNumberOf,
  shapeOf,
} from "./fixed-restore.ts";

export interface ClusterRestoreParts extends FixingParts {
  readonly coordinator: ZookeeperCoordinator;
  readonly history: string;
  /** They replace those of a stored user default. Empty: it keeps its own. */
  readonly passwords: readonly string[];
}

interface DoneSet {
  readonly number: number;
  readonly directory: string;
  readonly keyCount?: number | undefined;
}

export class ClusterRestore {
  readonly #parts: ClusterRestoreParts;
  readonly #clusterId: string;
  readonly plan: RecordedPlan;

  private constructor(parts: ClusterRestoreParts, { clusterId, plan }: RestoredCluster) {
    this.#parts = parts;
    this.#clusterId = clusterId;
    this.plan = parsePlan(plan);
  }

  get fixed(): FixedRestore {
    return { clusterId: this.#clusterId, plan: this.plan };
  }

  /** Takes the plan that ZooKeeper has, or records that of `fix`. Throws RestoreError if the recorded one is not what is asked for. */
  static async open(
    parts: ClusterRestoreParts,
    copies: CopiesWish,
    fix: () => Promise<FixedRestore>,
  ): Promise<ClusterRestore> {
    const cluster =
      (await readRestoredCluster(parts.coordinator)) ?? (await makeCluster(parts, await fix()));
    const restore = new ClusterRestore(parts, cluster);
    restore.#requireSame(copies);
    return restore;
  }

  /** Returns the number of the set to restore, from 1. Throws RestoreError unless there is such a set, and it waits for its data. */
  async chooseSet(given: number | undefined): Promise<number> {
    const number = setNumberOf(this.plan, given);
    if (!(await isAwaitingData(this.#parts.coordinator, this.#clusterId, number - 1)))
      throw new RestoreError(
        `set ${number} has its data already. Start further nodes with empty directories, or restore again under a new path in ZooKeeper`,
      );
    return number;
  }

  /**
   * Returns the state of the sets and the next steps. `words` has the command up to `--set`, and the directive zookeeper.
   * `done` is the set that this call has restored.
   */
  async report(
    words: { readonly restore: string; readonly zookeeper: string },
    done: DoneSet | undefined,
  ): Promise<string> {
    const { sets, momentMs, mode, hasUsers } = this.plan;
    const lines = [
      `${mode} cluster ${this.#clusterId} at ${momentText(momentMs)}${hasUsers ? ", with its users" : ""}`,
    ];
    const steps: string[] = [];
    const waiting: string[] = [];
    for (const [at, { slots, replicationFactor }] of sets.entries()) {
      const isWaiting = await isAwaitingData(this.#parts.coordinator, this.#clusterId, at);
      const isHere = done?.number === at + 1;
      const state = isHere
        ? doneText(done)
        : isWaiting
          ? "waits for a node with its data"
          : "has its data";
      lines.push(
        `  set ${at + 1}: ${countText(slotCount(slots))} slots, replication-factor ${replicationFactor}, ${state}`,
      );
      if (isWaiting && !isHere)
        waiting.push(`${words.restore} --set ${at + 1} --dir <empty directory>`);
    }
    if (waiting.length > 0)
      steps.push(
        [
          "Restore each set that is not restored yet, on the machine of its first node:",
          ...waiting,
        ].join("\n       "),
      );
    if (waiting.length > 0 || done !== undefined)
      steps.push(
        `Start a node in each restored directory, with these directives beside your own:\n       --zookeeper ${words.zookeeper} ${this.#directives()}`,
      );
    const emptyCount = sets.reduce((sum, { replicationFactor }) => sum + replicationFactor - 1, 0);
    if (emptyCount > 0)
      steps.push(
        `Start ${emptyCount} more ${emptyCount === 1 ? "node" : "nodes"} with empty directories and the same directives, at any time. Until they have their copies, a write is answered by one disk.`,
      );
    const next = steps.map((step, at) => `  ${at + 1}. ${step}`);
    return `${[...lines, ...(next.length > 0 ? ["", "Next:", ...next] : [])].join("\n")}\n`;
  }

  #directives(): string {
    const { mode, slotHash, databases, sets } = this.plan;
    const { replicationFactor, writeQuorum } = sets[0]!;
    return [
      `--cluster-enabled yes --cluster-mode ${mode}`,
      ...(slotHash === "crc16" ? ["--cluster-slot-hash crc16"] : []),
      ...(mode === "plain" && databases !== undefined ? [`--databases ${databases}`] : []),
      `--replication-factor ${replicationFactor} --write-quorum ${writeQuorum}`,
    ].join(" ");
  }

  #requireSame({ replicationFactor, writeQuorum }: CopiesWish): void {
    const { plan } = this;
    const { repository, history, request, skipsUsers, takesOldUsers } = this.#parts;
    const begun = `ZooKeeper has a restore to ${momentText(plan.momentMs)} at this path`;
    if (plan.repository !== repository.id || plan.history !== history)
      throw new RestoreError(
        `${begun}, of history ${plan.history}: name its repository and no other --history, or a new path`,
      );
    const hasOtherCopies = plan.sets.some(
      (set) =>
        (replicationFactor ?? set.replicationFactor) !== set.replicationFactor ||
        (writeQuorum ?? set.writeQuorum) !== set.writeQuorum,
    );
    if (
      (request !== "" && request !== plan.request) ||
      hasOtherCopies ||
      (skipsUsers === true && plan.hasUsers) ||
      (takesOldUsers === true && plan.hasOldUsers !== true)
    )
      throw new RestoreError(
        `${begun}, which began with other options. To continue it, leave out the options for moment, copies and users. For another restore, name a new path`,
      );
  }
}

/** Returns the history of the restore that ZooKeeper has; undefined if it has none. The repository may have the new cluster's by now. */
export async function recordedHistory(coordinator: Coordinator): Promise<string | undefined> {
  const cluster = await readRestoredCluster(coordinator);
  return cluster && parsePlan(cluster.plan).history;
}

export function doneText({ directory, keyCount }: DoneSet): string {
  return `restored into ${directory}${keyCount === undefined ? "" : `, ${counted(keyCount, "key")}`}`;
}

function parsePlan(data: Uint8Array): RecordedPlan {
  try {
    return recordSchema.parse(JSON.parse(Buffer.from(data).toString()));
  } catch (cause) {
    throw new RestoreError(
      "the plan of the restore in ZooKeeper cannot be read: use the version of dkv that has made it, or name a new path",
      { cause },
    );
  }
}

/** The password in the backup may have been retired since. The user's other rules stay, and so does `nopass`. */
export function withPasswords(users: StoredLines, passwords: readonly string[]): StoredLines {
  const rules = users.get("default");
  if (rules === undefined || passwords.length === 0) return users;
  const hashes = passwords.map((each) => ` #${Bun.SHA256.hash(each, "hex")}`).join("");
  return new Map(users).set("default", rules.replace(/( #[0-9a-f]{64})+/, hashes));
}

async function makeCluster(
  { repository, coordinator, clock, passwords }: ClusterRestoreParts,
  { clusterId, plan }: FixedRestore,
): Promise<RestoredCluster> {
  const shape = await shapeOf(repository, plan);
  const users = withPasswords(shape.users, passwords);
  const data = Buffer.from(JSON.stringify(plan));
  return await makeRestoredCluster(coordinator, clock, { ...shape, clusterId, users }, data);
}
