/**
 * Restores moments of a simulated cluster on a machine that has nothing but the repository. What must hold of each:
 *
 *   exact       each set has what a replica has after the same committed frames (committed-frames.ts), in the slots of its cut
 *   on time     a set ends with its last frame up to the moment, unless a move has taken its cut back
 *   once        no key is in two sets
 *   complete    a write that was answered before the first frame that is left out was committed is there
 */

import { Repository } from "../../../src/backup/repository/repository.ts";
import { type CutSet, planCluster } from "../../../src/backup/restore/cluster-plan.ts";
import { withCutStore } from "../../../src/backup/restore/cluster-slots.ts";
import { restoreSet } from "../../../src/backup/restore/restore-set.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { slotOfName } from "../../../src/base/slots/slot.ts";
import { hasSlot } from "../../../src/base/slots/slot-ranges.ts";
import { StoreLog } from "../../../src/cluster/member/store-log.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { openIndexes } from "../../../src/search/index/indexes.ts";
import { readIdentity } from "../../../src/store/directory/identity.ts";
import { MemoryObjects } from "../../support/memory-objects.ts";
import type { History } from "../history.ts";
import type { Life } from "../process.ts";
import type { ClusterSwarm } from "./cluster-swarm.ts";
import {
  type CommittedFrame,
  type CommittedFrames,
  firstRecordsAfter,
} from "./committed-frames.ts";
import type { SimRepository } from "./sim-repository.ts";
import { contentsOf, type NodeContents } from "./store-contents.ts";

const MIB = 1024 * 1024;
const MODEL_SEGMENT_BYTES = 4 * MIB;

export interface AuditOptions {
  readonly swarm: ClusterSwarm;
  readonly repository: SimRepository;
  readonly frames: CommittedFrames;
  /** Undefined if answered writes may have been given up. */
  readonly history: History | undefined;
  readonly clusterId: string;
}

/** One restored set. */
interface SetRestore {
  readonly contents: NodeContents;
  /** The first frame with records that it lacks; undefined if it has all. */
  readonly next: CommittedFrame | undefined;
}

export class BackupAudit {
  readonly #life: Life;
  readonly #options: AuditOptions;
  readonly repository: Repository;
  #directories = 0;

  private constructor(life: Life, options: AuditOptions, repository: Repository) {
    this.#life = life;
    this.#options = options;
    this.repository = repository;
  }

  static async open(life: Life, options: AuditOptions): Promise<BackupAudit> {
    const objects = new MemoryObjects(life.clock, options.repository.bucket);
    const repository = await Repository.open({ objects, random: (n) => life.random.bytes(n) });
    return new BackupAudit(life, options, repository);
  }

  /** Restores a moment, or the newest one, and checks it. Returns the contents by set. Throws RestoreError in a gap. */
  async restore(atMs: number | undefined): Promise<Map<string, NodeContents>> {
    const plan = await planCluster(
      this.repository,
      this.#options.clusterId,
      { atMs },
      () => undefined,
    );
    const sets = new Map<string, SetRestore>();
    for (const set of plan.sets) sets.set(set.point.set, await this.#restoreSet(set, atMs));
    const values = new Map<string, string>();
    for (const { contents } of sets.values()) {
      for (const [key, { value }] of contents.entries) {
        if (values.has(key)) throw new Error(`${key} is restored twice at ${atMs}`);
        values.set(key, value);
      }
    }
    const ends = [...sets.values()].map(({ next }) => next?.committedMicros ?? Infinity);
    this.#findAnswered(values, Math.min(...ends));
    return new Map([...sets].map(([set, { contents }]) => [set, contents]));
  }

  async #restoreSet({ point, slots }: CutSet, atMs: number | undefined): Promise<SetRestore> {
    const { fileSystem, clock } = this.#life;
    const { frames, swarm } = this.#options;
    const place = { fileSystem, directory: this.#newDirectory() };
    const { clockMs } = await restoreSet(this.repository, point, {
      ...place,
      settle: ({ segmentBytes }) =>
        withCutStore({ ...place, clock, segmentBytes }, { point, slots }),
    });
    const what = `set ${point.set.slice(0, 6)} at ${atMs}, frame ${point.index}`;
    const branch = frames
      .branchesOf(point.set)
      .find((each) => each[point.index - 1]?.clockMs === clockMs);
    if (branch === undefined) throw new Error(`${what}: no such frame was committed`);
    const next = firstRecordsAfter(branch, point.index);
    if (atMs !== undefined && clockMs > atMs) throw new Error(`${what}: ends at ${clockMs}`);
    if (point.timeMs === atMs && this.#isExact && next !== undefined && next.clockMs < atMs!)
      throw new Error(`${what}: lacks a frame of ${next.clockMs}`);
    const contents = await this.#read(place.directory, []);
    const { hashSeed } = readIdentity(fileSystem, place.directory);
    const model = await this.#read(this.#newDirectory(), branch.slice(0, point.index), hashSeed);
    const isOwned = (key: string) =>
      swarm.mode === "plain" || hasSlot(slots, slotOfName(key, swarm.slotHash));
    const owned = new Map([...model.entries].filter(([key]) => isOwned(key)));
    const key = differenceOf(contents, { ...model, entries: owned }, point.timeMs ?? 0);
    if (key !== undefined) throw new Error(`${what}: ${key} is not as in the model`);
    return { contents, next };
  }

  /** False if two lines may have one moment: the later one wins then, whichever has more. */
  get #isExact(): boolean {
    return this.#options.swarm.areClocksRight;
  }

  /** Counters and lists only grow, so their values show which writes they have. */
  #findAnswered(values: ReadonlyMap<string, string>, untilMicros: number): void {
    const { history } = this.#options;
    for (const key of history?.keys ?? []) {
      const value = values.get(key.replace(/@0$/, "")) ?? "";
      for (const { call, result, returnMicros } of history!.operationsOf(key)) {
        const isLost =
          (call.kind === "incr" && Number(value) < Number(result)) ||
          (call.kind === "append" && !value.includes(call.value));
        if (isLost && returnMicros < untilMicros)
          throw new Error(`${key}: the restore lacks the write that was answered ${result}`);
      }
    }
  }

  #newDirectory(): string {
    const directory = `/restored-${++this.#directories}`;
    this.#life.fileSystem.makeDirectory(directory);
    return directory;
  }

  /** Opens a directory as a replica, gives it frames, and reads it. A new one gets the hash seed. */
  async #read(
    directory: string,
    frames: readonly CommittedFrame[],
    [low, high]: readonly [number, number] = [0, 0],
  ): Promise<NodeContents> {
    const life = this.#life;
    const { fileSystem, clock } = life;
    const { mode, slotHash } = this.#options.swarm;
    const log = await StoreLog.open({
      ...{ fileSystem, directory, clock, slotHash },
      random: new Uint8Array(Int32Array.of(0, 0, 0, 0, low, high).buffer),
      executor: new InlineExecutor(fileSystem),
      syncPolicy: "no",
      segmentBytes: MODEL_SEGMENT_BYTES,
      segmentPoolBytes: 3 * MODEL_SEGMENT_BYTES,
      tuning: { isMerging: false },
      minFreeDiskBytes: () => 0,
      account: new MemoryAccount(8 * MODEL_SEGMENT_BYTES),
      valueBytesMax: MIB,
      replication: { commitIndex: Number.MAX_SAFE_INTEGER, retainBytesMax: 0 },
      onFatal: (error) => life.exit(error),
      onDamage: (error) => life.exit(error),
      onCommitted: () => undefined,
      openIndexes,
      onRecovering: () => undefined,
    });
    for (const { bytes, index } of frames) {
      await log.appendFrames(bytes);
      await log.commit(index);
    }
    const contents = await contentsOf(() => log.store, mode);
    await log.close();
    return contents;
  }
}

/** Returns a key that is not the same in both. Keys that have expired by `timeMs`, or for either side, do not count. */
export function differenceOf(
  one: NodeContents,
  other: NodeContents,
  timeMs: number,
): string | undefined {
  const nowMs = Math.max(one.nowMs, other.nowMs, timeMs);
  const textOf = ({ entries }: NodeContents, key: string) => {
    const entry = entries.get(key);
    const isLive = entry !== undefined && (entry.expiry === 0 || entry.expiry > nowMs);
    return isLive ? `${entry.expiry} ${entry.value}` : undefined;
  };
  const keys = [...one.entries.keys(), ...other.entries.keys()];
  return keys.find((key) => textOf(one, key) !== textOf(other, key));
}
