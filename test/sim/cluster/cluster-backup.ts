/**
 * The backup of a simulated cluster: production's archiver in every node, and what must hold once all disks and the coordinator
 * are gone.
 *
 *   true       no record that a `seen` leaves out has an earlier time, whatever the clocks say
 *   unbroken   a set has one span, unless its log was dropped, or given up, or a node without the older log has led it
 *   newest     the newest moment has what the nodes had in the end, and the last layout has their sets and users
 *   any        random moments pass backup-audit.ts. One is refused only for a gap, before a first base, or for wrong clocks
 */
import { Archiver } from "../../../src/backup/archiver/archiver.ts";
import { Sender } from "../../../src/backup/archiver/sender.ts";
import { readCatalog, type SetCatalog, spanAt } from "../../../src/backup/repository/catalog.ts";
import { RestoreError } from "../../../src/backup/restore/restore-error.ts";
import type { Logger } from "../../../src/base/logger.ts";
import { xxhash } from "../../support/xxhash.ts";
import type { Fault } from "../faults.ts";
import type { History } from "../history.ts";
import type { Life } from "../process.ts";
import type { SimRandom } from "../random.ts";
import type { Simulation } from "../simulation.ts";
import { BackupAudit, differenceOf } from "./backup-audit.ts";
import type { ClusterNodes } from "./cluster-nodes.ts";
import { type ClusterServer, DIRECTORY } from "./cluster-server.ts";
import type { BackupMix, ClusterSwarm } from "./cluster-swarm.ts";
import { CommittedFrames, firstRecordsAfter } from "./committed-frames.ts";
import { SimRepository } from "./sim-repository.ts";
import type { NodeContents } from "./store-contents.ts";
import { takeOverFault } from "./take-overs.ts";

const KIB = 1024;
const MOMENTS = 4;
/** Of the moments, those after each set's first base. */
const LATER_SHARE = 0.9;
/** Moments are chosen so close to a frame's that they fall on each side of it. */
const NEAR_MS = 1;

export interface ClusterBackupOptions {
  readonly world: Simulation;
  readonly swarm: ClusterSwarm;
  readonly mix: BackupMix;
  readonly history: History;
  count(what: string): void;
}

/** The cluster in its last moment. */
export interface LastState {
  readonly clusterId: string;
  /** By set, as its writer had them. */
  readonly contents: ReadonlyMap<string, NodeContents>;
  /** By set. */
  readonly slots: ReadonlyMap<string, unknown>;
  readonly users: readonly string[];
  readonly faults: ReadonlyMap<string, number>;
}

export class ClusterBackup {
  readonly frames = new CommittedFrames();
  readonly #options: ClusterBackupOptions;
  readonly #repository: SimRepository;
  /** Sets that a node has led which began with a checkpoint. */
  readonly #ledByCopies = new Set<string>();

  constructor(options: ClusterBackupOptions) {
    this.#options = options;
    this.#repository = new SimRepository(options.world.scheduler, options.mix.delayMicros);
  }

  archiverFor(life: Life, logger: Logger): Archiver {
    const { clock, fileSystem, random } = life;
    const { intervalMs, logBytesMax, keepMs = Infinity } = this.#options.mix;
    const sender = new Sender({
      xxhash,
      fileSystem,
      directory: DIRECTORY,
      objects: this.#repository.objectsFor(life),
      random: (count) => random.bytes(count),
      pieceBytes: 64 * KIB,
    });
    const settings = { intervalMs, logBytesMax, keepMs, bytesPerSecond: 0 };
    return new Archiver({ sender, clock, logger, settings: () => settings, baseLogBytesMin: KIB });
  }

  faults(nodes: ClusterNodes): Fault[] {
    const { mix, world } = this.#options;
    return [
      this.#repository.outage(nodes.names, mix.outageWeight),
      takeOverFault(nodes, world.scheduler, mix.takeOverWeight),
    ];
  }

  onServe({ name, setId }: ClusterServer, nodes: ClusterNodes): void {
    if (nodes.copies.has(name)) this.#ledByCopies.add(setId!);
  }

  /** Returns a test of whether each writer has archived past its own present time, and past the latest frame of any set. */
  hasCaughtUp(nodes: ClusterNodes): () => boolean {
    const framesMs = Math.max(...nodes.up.map(({ store }) => store.log.clockMs));
    const times = new Map(nodes.up.map(({ name, store }) => [name, store.archive.nowMs()]));
    const isPast = ({ name, archiver }: ClusterServer) =>
      archiver!.status.restorableMs > Math.max(framesMs, times.get(name) ?? 0);
    return () => {
      const writers = nodes.up.filter(({ archiver }) => archiver!.status.isArchiving);
      return writers.length === nodes.sets.length && writers.every(isPast);
    };
  }

  /** Throws with what is wrong. REQUIRES: no node runs any more. */
  async audit(life: Life, last: LastState): Promise<void> {
    const { swarm, mix, history, count } = this.#options;
    const { clusterId } = last;
    this.#checkSeens();
    const audit = await BackupAudit.open(life, {
      ...{ swarm, clusterId, repository: this.#repository, frames: this.frames },
      history: mix.takeOverWeight > 0 ? undefined : history,
    });
    const catalog = await readCatalog(audit.repository, clusterId);
    if (this.#repository.hasDeleted) count("pruned backups");
    for (const set of catalog) this.#checkSpans(set, last);
    await checkNewest(audit, last);
    for (let at = 0; at < MOMENTS; at++) {
      const atMs = this.#chooseMoment(life.random, catalog);
      try {
        await audit.restore(atMs);
        count("moments restored");
      } catch (error) {
        if (!(error instanceof RestoreError) || !this.#mayBeRefused(catalog, atMs)) throw error;
        count("moments refused");
      }
    }
  }

  #checkSeens(): void {
    for (const [set, seens] of Map.groupBy(this.#repository.seens, (seen) => seen.set)) {
      const branches = this.frames.branchesOf(set);
      for (const { node, index, timeMs } of seens) {
        const isTrue = (branch: (typeof branches)[number]) =>
          index <= branch.length &&
          (firstRecordsAfter(branch, index)?.clockMs ?? Infinity) > timeMs;
        if (!branches.some(isTrue))
          throw new Error(`${node} has stored a false seen: no frame after ${index} to ${timeMs}`);
      }
    }
  }

  #checkSpans({ set, spans, gaps }: SetCatalog, { faults }: LastState): void {
    const { mix, count } = this.#options;
    for (const _ of spans.slice(1)) count("later spans");
    const mayDropLog = Number.isFinite(mix.logBytesMax) || faults.has("full disk");
    const hasForked = this.frames.branchesOf(set).length > 1;
    if (hasForked) count("forked logs");
    if (mayDropLog || hasForked || this.#ledByCopies.has(set)) return;
    count("unbroken sets");
    const reach = (span: (typeof spans)[number]) => span.lastIndex;
    const hasHole = spans.some(
      (span, at) => at > 0 && span.firstIndex > Math.max(...spans.slice(0, at).map(reach)),
    );
    if (gaps.length > 0 && hasHole)
      throw new Error(`set ${set.slice(0, 6)} has a gap in its backup: ${JSON.stringify(gaps)}`);
  }

  /** Most frames are written while faults come, and slots move. */
  #chooseMoment(random: SimRandom, catalog: readonly SetCatalog[]): number {
    const [branch] = this.frames.branchesOf(random.pick(catalog).set);
    const later = branch!.filter(({ clockMs }) => clockMs > startOf(catalog));
    const frames = later.length > 0 && random.chance(LATER_SHARE) ? later : branch!;
    return random.pick(frames).clockMs + random.between(-NEAR_MS, NEAR_MS);
  }

  /** With wrong clocks, one side of a move may be outside its set's span when the other side is not. */
  #mayBeRefused(catalog: readonly SetCatalog[], atMs: number): boolean {
    if (catalog.length === 1) return spanAt(catalog[0]!.spans, atMs) === undefined;
    const isWhole = catalog.every(({ spans }) => spans.length === 1);
    return !isWhole || atMs < startOf(catalog) || !this.#options.swarm.areClocksRight;
  }
}

/** Returns the moment from which all sets have had a base. */
function startOf(catalog: readonly SetCatalog[]): number {
  return Math.max(...catalog.map(({ spans }) => spans[0]?.fromMs ?? 0));
}

async function checkNewest(audit: BackupAudit, last: LastState): Promise<void> {
  const restored = await audit.restore(undefined);
  for (const [set, contents] of last.contents) {
    const none = { ...contents, entries: new Map() };
    const key = differenceOf(restored.get(set) ?? none, contents, 0);
    if (key !== undefined) throw new Error(`${key} is not restored as the nodes had it`);
  }
  const layout = await audit.repository.layoutAt(last.clusterId, Infinity);
  const slots = new Map(layout?.sets.map((set) => [set.id, set.slots]));
  if (!Bun.deepEquals(slots, last.slots))
    throw new Error(`the last layout has ${Bun.inspect(slots)}, not ${Bun.inspect(last.slots)}`);
  const users = (layout?.users ?? []).map(([name]) => name).sort();
  if (users.join() !== last.users.join()) throw new Error(`the last layout has the users ${users}`);
}
