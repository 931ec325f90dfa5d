/**
 * The scenario "sick": two sets of three, whose nodes scrub and act on their health. One disk at a time gets a wrong bit or a bad
 * sector, or hangs: at a start, during a copy, during a move and during an election. Or the reads for a patch fail at each replica,
 * and then the writer is lost. All sets must be whole again after each fault.
 * At last all nodes of a set are damaged, and none may replace its data.
 */
import { sleep } from "../../../src/base/clock.ts";
import { CorruptionError } from "../../../src/base/errors.ts";
import { DEFAULT_PRIORITY, LAST_RESORT } from "../../../src/base/placement/replica-priority.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../../src/cluster/replication/options.ts";
import { partsOf } from "../../support/store-parts.ts";
import type { Life, SimProcess } from "../process.ts";
import { ClientLink } from "./client-link.ts";
import type { ClusterNodes } from "./cluster-nodes.ts";
import type { ClusterServer } from "./cluster-server.ts";
import type { ClusterSwarm } from "./cluster-swarm.ts";
import { failBaseReads } from "./failing-reads.ts";
import { hasSpoiledTable } from "./spoiled-tables.ts";

/** No move begins after the first fault. */
export const MOMENTS = ["move", "start", "copy", "election", "patch"] as const;
export type SickMoment = (typeof MOMENTS)[number];
const FAULTS = ["wrong bit", "EIO", "hang"] as const;
const KIB = 1024;
const KEYS = 80;
const VALUE_BYTES = 8 * KIB;
const SCRUB_SECONDS = 2;
const HANG_MS = 6000;
const POLL_MS = 20;
/** Longer than a corrupt replica needs to ask for a copy and to take it. */
const HOPELESS_MS = 5000;
/** Longer than an election takes. */
const RETURN_MS = 30_000;
const PATCH_TRIES = 10;
const KIND = {
  isReadonly: false,
  isNamed: true,
  hasMap: false,
  neverTold: undefined,
  meetsDamage: true,
};

export function withSickDisks(swarm: ClusterSwarm, moments: readonly SickMoment[]): ClusterSwarm {
  const link = { ...swarm.network.link, bytesPerMicro: 125, lossShare: 0, spikeShare: 0 };
  const few = { count: 2, thinkMicros: 200_000, valueBytes: 16, stagedShare: 0, timeoutMs: 1000 };
  const tables = { targetTableBytes: 64 * KIB, compression: "none" };
  const hasMoves = moments.includes("move");
  return {
    ...swarm,
    ...{
      initialSets: hasMoves ? 2 : 1,
      replicationFactor: 3,
      writeQuorum: 2,
      spares: 0,
      rebalances: false,
    },
    ...{ moveMs: hasMoves ? 2000 : undefined, drainMs: undefined, weights: {}, clusterWeights: {} },
    ...{ lengthMicros: 1, restMicros: 1, retainBytesMax: 128 * KIB },
    sickDisks: { moments, scrubSeconds: SCRUB_SECONDS },
    replication: DEFAULT_REPLICATION_OPTIONS,
    disk: { ...swarm.disk, capacityBytes: Infinity, syncMicros: 500, readMicros: 100 },
    network: { ...swarm.network, link, queueBytes: 1024 * KIB },
    store: { ...swarm.store, ...tables, segmentBytes: 64 * KIB, segmentCount: 3 },
    clients: { ...swarm.clients, ...few, isNarrow: true, meetsDamage: true },
  };
}

export interface SickDisksOptions {
  readonly nodes: ClusterNodes;
  readonly moments: readonly SickMoment[];
  onKey(name: string): void;
  count(what: string): void;
}

export class SickDisks {
  readonly #life: Life;
  readonly #options: SickDisksOptions;
  readonly #nodes: ClusterNodes;
  /** Each is written once, or again with the same value. */
  readonly #keys: string[] = [];
  #link: ClientLink | undefined = undefined;

  constructor(life: Life, options: SickDisksOptions) {
    this.#life = life;
    this.#options = options;
    this.#nodes = options.nodes;
  }

  async run(): Promise<void> {
    await this.#untilWhole();
    await this.#write();
    for (const moment of this.#options.moments) {
      if (moment === "patch") for (const readCount of [1, 2]) await this.#failPatch(readCount);
      else await this.#strike(moment);
      await sleep(this.#life.clock, 2000 * SCRUB_SECONDS);
      await this.#untilWhole();
    }
    await this.#damageAll();
    await this.#untilWhole();
    for (const key of this.#keys)
      if ((await this.#ask("GET", key)) !== ballastOf(key))
        throw new Error(`${key} is lost or wrong`);
  }

  async #strike(moment: SickMoment): Promise<void> {
    const { random } = this.#life;
    const { writer, replicas } = await this.#anySet();
    const replica = random.pick(replicas);
    if (moment === "start") {
      const { process } = random.pick([writer, replica]).life;
      process.crash("kill");
      const path = random.pick(pathsOf(process, /^\/data\/(MEMBER$|tables\/CURRENT$)/));
      process.disk.spoil(path, random.pick(["wrong bit", "EIO"]), 3);
      this.#options.count("sick at a start");
      process.boot();
    } else if (moment === "election") {
      writer.life.crash("kill");
      this.#nodes.bootLater(writer.life.process, random.below(2_000_000));
      await this.#sicken(replica, "an election");
    } else if (moment === "move") {
      const isSending = ({ node }: ClusterServer) => [...(node.mover?.sources ?? [])].length > 0;
      await this.#sicken(await this.#until(() => this.#nodes.up.find(isSending), 1), "a move");
    } else {
      replica.life.crash("kill");
      const { lastIndex } = replica.member!;
      while (partsOf(writer.store).log.firstIndex <= lastIndex + 1) await this.#write();
      replica.life.process.boot();
      const receiver = await this.#until(
        () => this.#nodes.up.find(({ node }) => node.checkpoints.receiving),
        1,
      );
      await this.#sicken(random.pick([writer, writer, receiver]), "a copy");
    }
  }

  /** Changes a cold key while so many reads fail at each replica. The writer stays away until the others have given the new value. */
  async #failPatch(readCount: number, triesLeft = PATCH_TRIES): Promise<void> {
    if (triesLeft === 0) throw new Error("the replicas never read the base of a patch");
    const { clock } = this.#life;
    await this.#untilWhole();
    const key = `cold-${this.#keys.length}`;
    await this.#ask("SET", key, ballastOf(key));
    this.#options.onKey(key);
    await this.#write();
    const faults = this.#nodes.up
      .filter(({ member }) => member?.isServing === false)
      .map(({ store, life, setId }) => ({
        setId,
        reads: failBaseReads(store, life.process.disk, readCount),
      }));
    await this.#ask("SETRANGE", key, "0", "C");
    const struck = () => faults.filter(({ reads }) => reads.count === readCount);
    const endMs = clock.monotonicMs() + 1000;
    await this.#until(() => struck().length >= 2 || clock.monotonicMs() > endMs, 1);
    for (const { reads } of faults) reads.end();
    const [first, second] = struck();
    const writer = this.#nodes.up.find(
      ({ setId, member }) => setId === first?.setId && member?.isServing,
    );
    // The key was in memory, its slot was moving, or the role has changed.
    if (writer === undefined || first!.setId !== second?.setId)
      return this.#failPatch(readCount, triesLeft - 1);
    this.#options.count("sick at a patch");
    writer.life.crash("power");
    const value = await Promise.race([this.#ask("GET", key), sleep(clock, RETURN_MS)]);
    if (value !== `C${ballastOf(key).slice(1)}`)
      throw new Error(`${key} is lost, though the disks that are left have all its bytes`);
    writer.life.process.boot();
  }

  /** Damages the first block of half the tables, or makes one kind of call hang. */
  async #sicken({ life: { process } }: ClusterServer, moment: string): Promise<void> {
    const { clock, random } = this.#life;
    const fault = random.pick(FAULTS);
    this.#options.count(`sick at ${moment}`);
    this.#options.count(fault);
    if (fault !== "hang") {
      for (const path of pathsOf(process, /\.table$/))
        if (random.chance(0.5)) process.disk.spoil(path, fault, 10);
      return;
    }
    const hanging = random.pick(["read", "write", "sync"]);
    const endMs = clock.monotonicMs() + HANG_MS;
    process.disk.hangMicros = (operation) =>
      operation === hanging ? Math.max(0, 1000 * (endMs - clock.monotonicMs())) : 0;
    await this.#write();
  }

  /** The writer has lost a key, which no checksum of a copy would show. The replicas have wrong bits, and losses that no refetch removes. */
  async #damageAll(): Promise<void> {
    const { clock } = this.#life;
    const { writer, replicas } = await this.#anySet();
    const prefer = (priority: number) => {
      for (const { node } of replicas) node.candidacy.configure({ priority, isManualOnly: false });
    };
    // Otherwise the writer would hand over before the replicas know of their damage.
    prefer(LAST_RESORT);
    await sleep(clock, 500);
    partsOf(writer.store).lsm.corruption.noteLoss(new CorruptionError("lost", { path: "/data" }));
    const stores = [writer, ...replicas].map(({ store }) => store);
    for (const { process } of replicas.map(({ life }) => life))
      for (const path of pathsOf(process, /\.table$/)) process.disk.spoil(path, "wrong bit", 10);
    for (const store of stores.slice(1))
      partsOf(store).lsm.corruption.noteLoss(new CorruptionError("lost", { path: "/data" }));
    await this.#until(() => stores.every(({ housekeeping }) => housekeeping.health.isCorrupt));
    await sleep(clock, HOPELESS_MS);
    if (replicas.some(({ store }) => !stores.includes(store)))
      throw new Error("a node has replaced its data while no member was sound");
    writer.life.fileSystem.remove("/data/tables/LOST");
    prefer(DEFAULT_PRIORITY);
  }

  async #anySet() {
    const { id } = this.#life.random.pick(this.#nodes.sets);
    const servers = () => this.#nodes.up.filter(({ setId }) => setId === id);
    const writer = await this.#until(() => servers().find(({ member }) => member?.isServing));
    return { writer, replicas: servers().filter((each) => each !== writer) };
  }

  async #untilWhole(): Promise<void> {
    const isWell = ({ member, node, store }: ClusterServer) => {
      const { state, waitMs } = store.housekeeping.health;
      const isSettled = !node.aside.isKept && node.checkpoints.receiving === undefined;
      return member?.status().isMember && state === "sound" && waitMs === 0 && isSettled;
    };
    const { length } = this.#nodes.processes;
    await this.#until(
      () =>
        this.#nodes.up.filter(isWell).length === length &&
        this.#nodes.haveCaughtUp &&
        !this.#nodes.up.some(hasSpoiledTable),
      10 * POLL_MS,
    );
  }

  async #until<T>(find: () => T | undefined, pollMs = POLL_MS): Promise<T> {
    for (; ; await sleep(this.#life.clock, pollMs)) {
      const found = find();
      if (found) return found;
    }
  }

  async #write(): Promise<void> {
    for (let left = KEYS; left > 0; left--) {
      const key = `ballast-${this.#keys.length}`;
      await this.#ask("SET", key, ballastOf(key));
      this.#keys.push(key);
      this.#options.onKey(key);
    }
  }

  /** Repeats the command at any node until it is answered. */
  async #ask(...words: string[]) {
    for (; ; await sleep(this.#life.clock, POLL_MS)) {
      if (this.#link?.isOpen !== true) {
        this.#link = new ClientLink(
          this.#life,
          this.#life.random.pick(this.#nodes.names),
          KIND,
          1000,
        );
        if (!(await this.#link.open())) continue;
      }
      const [reply] = await this.#link.ask([words]);
      if (reply!.outcome === "done") return reply!.value;
    }
  }
}

function ballastOf(key: string): string {
  return key.padEnd(VALUE_BYTES, "x");
}

/** Leaves out files that have just been created. */
function pathsOf({ disk }: SimProcess, pattern: RegExp): string[] {
  return [...disk.image()]
    .filter(([path, { length }]) => pattern.test(path) && length > 10)
    .map(([path]) => path);
}
