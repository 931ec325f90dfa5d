/**
 * The scenario "disks": a set of three on disks that its data fills by more than half. One node at a time is down, often until
 * more than the free space has been written, and may crash again while it heals.
 *
 * No write may be refused for lack of space, none may be lost, and the set has to be whole again after each outage.
 */
import { sleep } from "../../../src/base/clock.ts";
import type { Life, SimProcess } from "../process.ts";
import { ClientLink } from "./client-link.ts";
import type { ClusterNodes } from "./cluster-nodes.ts";
import type { ClusterSwarm } from "./cluster-swarm.ts";

const KIB = 1024;
const MIB = 1024 * KIB;
const VALUE_BYTES = 16 * KIB;
const KEYS = 560;
const HOT_KEYS = 20;
const HOT_SHARE = 0.9;
const THINK_MS = 10;
const FULL_BYTES = 128 * KIB;
const OUTAGE_WRITES_MAX = 600;
const POLL_MS = 200;
/** The other members have no coordinator for so long after the node's return, so it stays a member. */
const UNLISTED_MS = 6000;
const KIND = { isReadonly: false, isNamed: true, hasMap: false, neverTold: /^-MISCONF/ };

export function withSmallDisks(swarm: ClusterSwarm): ClusterSwarm {
  const link = { ...swarm.network.link, bytesPerMicro: 125, lossShare: 0, spikeShare: 0 };
  const tables = {
    targetTableBytes: 256 * KIB,
    levelBaseBytes: 256 * KIB,
    blockBytes: 4096,
    compression: "none",
  };
  return {
    ...swarm,
    ...{ initialSets: 1, replicationFactor: 3, writeQuorum: 2, spares: 0, rebalances: false },
    ...{ moveMs: undefined, drainMs: undefined, weights: {}, clusterWeights: {} },
    ...{ lengthMicros: 1, restMicros: 1, retainBytesMax: Number.MAX_SAFE_INTEGER },
    smallDisks: { freeBytesMin: MIB, copyBytesPerSecond: MIB },
    disk: { ...swarm.disk, capacityBytes: 16 * MIB, syncMicros: 500, readMicros: 100 },
    network: { ...swarm.network, link, queueBytes: MIB },
    store: { ...swarm.store, ...tables, segmentBytes: 128 * KIB },
    clients: { ...swarm.clients, count: 1, thinkMicros: 200_000, valueBytes: 16, stagedShare: 0 },
  };
}

export class SmallDisks {
  readonly #life: Life;
  readonly #nodes: ClusterNodes;
  /** The versions that each key may have: the last answered one, and those whose outcome is not known. */
  readonly #answered = new Map<number, number>();
  readonly #doubtful = new Set<number>();
  #link: ClientLink | undefined = undefined;
  #version = 0;

  constructor(life: Life, nodes: ClusterNodes) {
    this.#life = life;
    this.#nodes = nodes;
  }

  async run(): Promise<void> {
    for (let key = 0; key < KEYS; key++) await this.#write(key);
    await this.#outage(OUTAGE_WRITES_MAX, true);
    await this.#outage(this.#life.random.below(OUTAGE_WRITES_MAX), false);
    for (const [key, version] of this.#answered) {
      let reply = await this.#ask("GET", `ballast-${key}`);
      while (reply?.outcome !== "done") reply = await this.#ask("GET", `ballast-${key}`);
      const found = Number.parseInt(`${reply.value}`, 10);
      if (found !== version && !this.#doubtful.has(found))
        throw new Error(`ballast-${key} has version ${found}, answered was ${version}`);
    }
  }

  async #outage(writes: number, staysListed: boolean): Promise<void> {
    const victims = this.#nodes.up.filter(({ member }) => !(staysListed && member!.isServing));
    const { process } = this.#life.random.pick(victims).life;
    process.crash("kill");
    const cutOff = staysListed ? this.#nodes.up : [];
    for (const { coordinator } of cutOff) coordinator.suspend();
    for (let left = writes; left > 0; left--) await this.#write();
    process.boot();
    if (staysListed) await sleep(this.#life.clock, UNLISTED_MS);
    for (const { coordinator } of cutOff) coordinator.resume();
    await this.#heal(process);
  }

  async #heal(process: SimProcess): Promise<void> {
    const { random } = this.#life;
    if (random.chance(0.7))
      process.disk.crashAfter(random.magnitude(10, 1500), random.pick(["kill", "power"]));
    do {
      await this.#write();
      if (!process.isUp) process.boot();
    } while (!this.#isWhole);
    process.disk.stopFailing();
  }

  get #isWhole(): boolean {
    const states = this.#nodes.up.map(({ member }) => member?.status());
    const ready = states.filter((state) => state?.isMember && state.lagMs < POLL_MS);
    return ready.length === 3 && this.#nodes.sets[0]!.members.length === 3;
  }

  async #write(wanted?: number): Promise<void> {
    const { random, clock } = this.#life;
    const key = wanted ?? random.below(random.chance(HOT_SHARE) ? HOT_KEYS : KEYS);
    for (;;) {
      await sleep(clock, THINK_MS);
      const full = this.#nodes.processes.find(({ disk }) => disk.freeBytes < FULL_BYTES);
      if (full !== undefined) throw new Error(`${full.name} has filled its disk`);
      const version = ++this.#version;
      const reply = await this.#ask("SET", `ballast-${key}`, `${version}`.padEnd(VALUE_BYTES, "x"));
      if (reply?.outcome === "unknown") this.#doubtful.add(version);
      if (reply?.outcome !== "done") continue;
      this.#answered.set(key, version);
      return;
    }
  }

  /** Asks the writer. Returns undefined if nothing was sent. */
  async #ask(...words: string[]) {
    const writer = this.#nodes.up.find(({ member }) => member?.isServing)?.name;
    if (writer === undefined) {
      await sleep(this.#life.clock, POLL_MS);
      return undefined;
    }
    if (this.#link?.isOpen !== true || this.#link.server !== writer) {
      this.#link = new ClientLink(this.#life, writer, KIND, 5000);
      if (!(await this.#link.open())) return undefined;
    }
    return (await this.#link.ask([words]))[0];
  }
}
