/**
 * A campaign: a cluster in a lab, clients that never stop, one fault after the other, and a judgement.
 *
 *     start ─► clients ─► { fault ─► heal ─► until whole ─► audit, check clients } … ─► clients stop ─► read all, compare replicas ─► judge
 *
 * The seed chooses faults, their victims and lengths and what clients do; the timing is the machine's.
 */

import type { SlotHash } from "../../src/base/slots/slot.ts";
import type { ClusterMode } from "../../src/cluster/current-topology.ts";
import { SimRandom } from "../sim/random.ts";
import { Auditor } from "./auditor.ts";
import { Availability } from "./availability.ts";
import { ballast } from "./ballast.ts";
import { TRACED_FAULTS, whyNoDiskErrors } from "./disk-faults.ts";
import { DkvTarget } from "./dkv-target.ts";
import { FailoverMonitor } from "./failover-monitor.ts";
import { FAULTS, type Fault } from "./faults.ts";
import { lostOf } from "./findings.ts";
import { Following } from "./following.ts";
import { GATEWAY_HOST, GatewayBooks, type GatewayCounts } from "./gateway-books.ts";
import { FaultImpossible, Lab } from "./lab.ts";
import { CLIENT_HOSTS, clientsFor, LabClients } from "./lab-clients.ts";
import { LabNetwork } from "./lab-network.ts";
import { zookeeperHosts } from "./lab-zookeeper.ts";
import { type LongUnitCounts, LongUnits } from "./long-units.ts";
import { Messages } from "./messages.ts";
import { auditCounts, auditDocuments } from "./move-audit.ts";
import { MOVE_FAULTS } from "./move-faults.ts";
import { RecordedHistory } from "./recorded-history.ts";
import { RedisTarget } from "./redis-target.ts";
import { type ReplicaReadCounts, ReplicaReads } from "./replica-reads.ts";
import { readRestored, untilArchived } from "./restored-reads.ts";
import { RollingUpgrade } from "./rolling-upgrade.ts";
import { sharedMicros } from "./shared-clock.ts";
import { type Interruption, SlotMoves } from "./slot-moves.ts";
import type { TargetName } from "./target.ts";
import { type TransactionCounts, Transactions } from "./transactions.ts";
import { UserChanges } from "./user-changes.ts";
import { judge, type Verdict } from "./verdict.ts";
import { generationOf, TAGS } from "./workload.ts";

export interface CampaignOptions {
  readonly target: TargetName;
  /** plain: clients use several databases, and transactions over many keys (transactions.ts). */
  readonly mode: ClusterMode;
  readonly slotHash?: SlotHash;
  /** TLS between the nodes of dkv. */
  readonly hasTls?: boolean;
  /** The nodes of a plain cluster have `cluster-announce-role primary`. */
  readonly announcesPrimary?: boolean;
  readonly spreadsPrimaries?: boolean;
  /** All nodes begin with this program of an earlier release, and are upgraded between the faults. */
  readonly oldProgram?: string | undefined;
  readonly seed: number;
  readonly minutes: number;
  /** So many moves of slots under way are interrupted, and then it ends, whatever the time. */
  readonly moves: number | undefined;
  readonly sets: number;
  readonly nodesPerSet: number;
  readonly writeQuorum: number;
  readonly coordinators: 1 | 3;
  /** Operations a second of all clients. */
  readonly rate: number;
  /** Names of faults: chosen among these; or, with `once`, each of them in this order, and then the end, without `moves`. */
  readonly faults: readonly string[];
  readonly once: boolean;
  /** Whether clients also publish, subscribe and cache at every node. */
  readonly hasMessages: boolean;
  /** Whether users are made and deleted all the time. */
  readonly hasUsers: boolean;
  /** Whether clients of dkv also send long scripts and wide units. */
  readonly hasLongUnits: boolean;
  /** Whether the nodes make a backup, from which all keys are read in the end. */
  readonly hasBackup?: boolean;
  /** Whether clients also keep books through a gateway. */
  readonly hasGateway?: boolean;
  /** Whether dkv follows a redis-server. No client writes to it then. */
  readonly hasFeed: boolean;
  /** How likely a second fault comes while the first one lasts. */
  readonly overlap: number;
  /** Whether it goes on when acknowledged writes are missing. */
  readonly goesOn: boolean;
  readonly directory: string;
  readonly say: (line: string) => void;
}

/** A fault as it was. */
export interface FaultRun {
  readonly name: string;
  readonly startMicros: number;
  readonly healedMicros: number;
  /** When every set had its writer and all its replicas again. */
  readonly wholeMicros: number;
}

export interface CampaignResult {
  readonly verdict: Verdict;
  readonly history: RecordedHistory;
  readonly faults: readonly FaultRun[];
  readonly failovers: number;
  /** Undefined: slots stayed where they were. */
  readonly moves: MovesResult | undefined;
  /** Undefined in a sharded cluster. */
  readonly transactions: TransactionCounts | undefined;
  /** Undefined without a gateway. */
  readonly gateway: GatewayCounts | undefined;
  /** Undefined if there were none. */
  readonly longUnits: LongUnitCounts | undefined;
  /** Undefined for Redis, and with a feed. */
  readonly replicaReads: ReplicaReadCounts | undefined;
  readonly availability: Availability;
  /** The cluster did not do what it must, apart from what clients saw. */
  readonly failures: readonly string[];
  readonly seconds: number;
}

export interface MovesResult {
  readonly count: number;
  readonly interruptions: readonly Interruption[];
}

const CLIENT_TIMEOUT_MS = 2000;
/** By then an operation that has begun has ended, and the campaign has heard of it. */
const REPORTED_MS_MAX = CLIENT_TIMEOUT_MS + 1000;
const GENERATION_MS = 10_000;
/** Keys of so many generations before the newest are read after each fault, and a sample of older ones. */
const AUDITED_GENERATIONS = 4;
const AUDITED_OLD = 200;
const CALM_MS = [300, 2000] as const;
/** From the start of a fault to that of another one with it. */
const OVERLAP_MS = [0, 3000] as const;
/** Clients that have just started take their time. */
const FIRST_ANSWERS = 200;
const FIRST_MS_MAX = 120_000;
/** A fault may come when the last move has just been decided. */
const ATTEMPTS_PER_MOVE = 2;
/** A short run has few attempts, so misses do not average out. */
const SPARE_ATTEMPTS = 6;

/** Between two long units of a client. A slot that moves must get less than the rate of moves. */
const LONG_PAUSE_MS = 1000;
const LONG_PAUSE_MOVING_MS = 3000;

/** These faults end no process and no link between nodes, so they may lose no message. */
const LOSSLESS = ["hand-over", "shun-writer", "cut-coordination", "stop-coordination"];

const ALL_TAGS: readonly number[] = Array.from({ length: TAGS }, (_, tag) => tag);

export class Campaign {
  readonly #options: CampaignOptions;
  readonly #random: SimRandom;
  readonly #lab: Lab;
  readonly #chosen: readonly Fault[];
  readonly #auditor: Auditor;
  readonly #history = new RecordedHistory();
  readonly #availability = new Availability();
  /** By key, how many acknowledged writes audits did not find. */
  readonly #missing = new Map<string, number>();
  readonly #faults: FaultRun[] = [];
  readonly #failures: string[] = [];
  readonly #startMicros = sharedMicros();
  readonly #upgrade: RollingUpgrade | undefined = undefined;
  #messages: Messages | undefined = undefined;
  #clients: LabClients | undefined = undefined;

  constructor(options: CampaignOptions) {
    this.#options = options;
    this.#random = new SimRandom(options.seed);
    const faults = options.moves === undefined ? FAULTS : MOVE_FAULTS;
    this.#chosen = options.faults.map((name) => faults.find((fault) => fault.name === name)!);
    const { sets, nodesPerSet, target: name, coordinators } = options;
    const nodes = Array.from({ length: sets * nodesPerSet }, (_, index) => `n${index + 1}`);
    const others = name === "dkv" ? zookeeperHosts(coordinators) : [];
    const gateways = options.hasGateway === true ? [GATEWAY_HOST] : [];
    const network = new LabNetwork([...nodes, ...others, ...CLIENT_HOSTS, ...gateways]);
    const target =
      name === "dkv"
        ? new DkvTarget({ ...options, network, hosts: nodes })
        : new RedisTarget({ ...options, network, hosts: nodes });
    this.#lab = new Lab(target, network, this.#random.fork("lab"), options);
    this.#auditor = new Auditor(this.#lab);
    if (options.oldProgram !== undefined)
      this.#upgrade = new RollingUpgrade(target.nodes, this.#random.fork("upgrade"));
  }

  async run(): Promise<CampaignResult> {
    const { say } = this.#options;
    await this.#lab.target.start();
    await this.#lab.untilWhole();
    say(`${this.#options.target} is whole after ${this.#elapsed()} s`);
    if (this.#options.moves !== undefined) await this.#startMoves();
    const monitor = new FailoverMonitor(this.#lab.target.nodes);
    const { hasFeed, directory } = this.#options;
    const following = hasFeed
      ? await Following.start(this.#lab, directory, this.#random.fork("following"))
      : undefined;
    if (!hasFeed) this.#clients = this.#startClients();
    const isCounted = this.#options.target === "dkv" && !hasFeed;
    const counter = isCounted ? new ReplicaReads(this.#lab.target.nodes) : undefined;
    const isBusy = hasFeed || (await this.#attempt("before the faults", () => this.#untilBusy()));
    if (this.#options.hasMessages) this.#messages = new Messages(this.#lab.target.nodes);
    await this.#messages?.catchUp();
    const transactions =
      this.#options.mode === "plain" && !hasFeed
        ? new Transactions(this.#lab.target.nodes, this.#random.fork("transactions"))
        : undefined;
    const longUnits = this.#options.hasLongUnits ? this.#startLongUnits() : undefined;
    const books = await this.#startGateway();
    const users = this.#options.hasUsers
      ? await UserChanges.start(this.#lab.target.nodes, this.#random.fork("users"))
      : undefined;
    if (isBusy) await this.#attempt("between the faults", () => this.#torment());
    for (const part of [users, following, longUnits, transactions, books])
      this.#failures.push(...((await part?.finish(say)) ?? []));
    await this.#endMessages();
    await Bun.sleep(this.#random.between(...CALM_MS));
    await this.#endMoves();
    await this.#attempt("at the end", async () => await this.#clients?.stop());
    const replicaReads = await counter?.stop();
    if (this.#failures.length === 0) await this.#attempt("the last reads", () => this.#readAll());
    await monitor.stop();
    if (this.#options.hasBackup === true && this.#failures.length === 0)
      await this.#attempt("the backup", () => this.#readBackup());
    await this.#killAll();
    say(`${this.#history.keys.size} keys to check after ${this.#elapsed()} s`);
    return {
      verdict: judge(this.#history),
      history: this.#history,
      faults: this.#faults,
      failovers: monitor.count,
      moves: this.#lab.moves,
      transactions: transactions?.counts,
      gateway: books?.counts,
      longUnits: longUnits?.counts,
      replicaReads,
      availability: this.#availability,
      failures: this.#failures,
      seconds: this.#elapsed(),
    };
  }

  async #killAll(): Promise<void> {
    await this.#lab.killAll();
    await this.#lab.target.coordination?.kill();
  }

  async #readBackup(): Promise<void> {
    await untilArchived(this.#lab);
    await this.#killAll();
    const keys = [...this.#history.keys.keys()];
    for (const record of await readRestored(this.#lab, keys, this.#options))
      this.#history.add(record);
  }

  /** Notes an error of `step` as a failure, so that the history is still judged. Returns true if there was none. */
  async #attempt(when: string, step: () => Promise<void>): Promise<boolean> {
    try {
      await step();
      return true;
    } catch (error) {
      this.#failures.push(`${when}: ${error instanceof Error ? error.message : error}`);
      return false;
    }
  }

  async #endMessages(): Promise<void> {
    if (this.#messages === undefined) return;
    await this.#messages.finish();
    const { received, lost, faults } = this.#messages.history;
    this.#options.say(
      `${received} messages received, ${lost} lost during faults, ${faults.length} wrong`,
    );
    this.#failures.push(...faults);
  }

  #elapsed(): number {
    return Math.round((sharedMicros() - this.#startMicros) / 1e6);
  }

  #startClients(): LabClients {
    const { rate, seed, mode } = this.#options;
    const plan = {
      ...{ seed, mode, rate, timeoutMs: CLIENT_TIMEOUT_MS },
      clients: clientsFor(this.#options),
      hasNewerCommands: this.#options.target === "dkv",
      ...{ startMicros: sharedMicros(), generationMs: GENERATION_MS },
      nodes: this.#lab.target.nodes.map(({ address }) => address),
      tagSets: this.#lab.moves === undefined ? this.#tagSets() : [ALL_TAGS],
    };
    return new LabClients(this.#lab.network, plan, (record) => {
      this.#history.add(record, this.#upgrade?.mayBeStale(record));
      if (record.outcome === "ok" && record.call.kind !== "get")
        this.#availability.answered(this.#groupOf(record.key), record.returnMicros);
    });
  }

  async #startGateway(): Promise<GatewayBooks | undefined> {
    const { target } = this.#lab;
    if (this.#options.hasGateway !== true || !(target instanceof DkvTarget)) return undefined;
    return await GatewayBooks.start(target.startGateway(), this.#random.fork("books"));
  }

  #startLongUnits(): LongUnits {
    return new LongUnits({
      hasModules: this.#upgrade === undefined,
      nodes: this.#lab.target.nodes.map(({ address }) => address),
      tags: [...new Set(this.#tagSets().map((tags) => `t${tags.at(-1)}`))],
      pauseMs: this.#lab.moves === undefined ? LONG_PAUSE_MS : LONG_PAUSE_MOVING_MS,
      random: this.#random.fork("long units"),
    });
  }

  /** Whose writes are looked at together: a set's, or while slots move a slot's. */
  #groupOf(key: string): number {
    const { target, moves } = this.#lab;
    return moves === undefined ? this.#auditor.setOf(key) : target.slotOf(key);
  }

  async #untilBusy(): Promise<void> {
    const deadline = performance.now() + FIRST_MS_MAX;
    while (this.#history.counts.ok < FIRST_ANSWERS) {
      if (performance.now() > deadline)
        throw new Error(
          `clients got ${this.#history.counts.ok} of ${FIRST_ANSWERS} answers in time: is the machine busy?`,
        );
      await Bun.sleep(100);
    }
    await this.#checkClients();
  }

  async #checkClients(): Promise<void> {
    const hasCaches = this.#upgrade?.isDone !== false;
    this.#failures.push(...((await this.#clients?.check(hasCaches)) ?? []));
  }

  /** The tags of each replica set, and all of them. */
  #tagSets(): (readonly number[])[] {
    const bySet = this.#lab.sets.map((_, set) =>
      ALL_TAGS.filter((tag) => this.#auditor.setOf(`{t${tag}}`) === set),
    );
    return [...bySet, ALL_TAGS];
  }

  async #startMoves(): Promise<void> {
    for (const record of await ballast(this.#lab.target.nodes[0]!)) this.#history.add(record);
    this.#lab.moves = await SlotMoves.start(this.#lab);
  }

  /** While clients go on. */
  async #endMoves(): Promise<void> {
    const { moves, target } = this.#lab;
    if (moves === undefined) return;
    await this.#attempt("moves of slots", async () => {
      await moves.stop();
      await this.#lab.untilWhole();
      this.#failures.push(...(await auditDocuments(target.coordination!.address)));
    });
    const hits = moves.interruptions.length;
    const wanted = this.#options.moves!;
    if (hits < wanted) this.#failures.push(`${hits} moves were interrupted, not ${wanted}`);
  }

  /** Whether there is another fault after `count`. The first one began at `firstMicros`. */
  #goesOn(count: number, firstMicros: number): boolean {
    const { minutes, moves, once } = this.#options;
    if (moves !== undefined) {
      const isDone = this.#lab.moves!.interruptions.length >= moves;
      return !isDone && count < moves * ATTEMPTS_PER_MOVE + SPARE_ATTEMPTS;
    }
    if (once) return count < this.#chosen.length;
    return sharedMicros() < firstMicros + minutes * 60e6;
  }

  /** REQUIRES: no slots move. */
  #shareDone(count: number, firstMicros: number): number {
    const { minutes, once } = this.#options;
    return once ? count / this.#chosen.length : (sharedMicros() - firstMicros) / (minutes * 60e6);
  }

  /** Fault after fault, until there were enough or something is wrong. */
  async #torment(): Promise<void> {
    const firstMicros = sharedMicros();
    const upgrade = this.#upgrade;
    let count = 0;
    while (this.#goesOn(count, firstMicros) || upgrade?.isDone === false) {
      const isDue = upgrade?.isDueAt(this.#shareDone(count, firstMicros)) === true;
      await this.#inflict(isDue ? upgrade.step : this.#next(count++));
      if (this.#failures.length > 0) return;
      if (this.#missing.size > 0 && !this.#options.goesOn) return;
      await Bun.sleep(this.#random.between(...CALM_MS));
    }
  }

  #next(count: number): Fault {
    const chosen = this.#chosen;
    if (!this.#options.once) {
      const weights = chosen.map(({ weight }) => weight);
      return chosen[this.#random.weighted(weights)]!;
    }
    // One that was to interrupt a move may come too late for it, and has its turn again.
    const done = this.#lab.moves?.interruptions;
    const missed = done && chosen.find(({ name }) => !done.some(({ kind }) => kind === name));
    return missed ?? chosen[count % chosen.length]!;
  }

  /** One fault, and sometimes another one while it lasts. */
  async #inflict(fault: Fault): Promise<void> {
    const others = this.#chosen.filter(({ overlaps }) => overlaps);
    const isAlone = this.#options.once || fault.isAlone === true || others.length === 0;
    const isDouble = !isAlone && this.#random.chance(this.#options.overlap);
    const faults = isDouble ? [fault, this.#random.pick(others)] : [fault];
    const name = faults.map((each) => each.name).join(" + ");
    await this.#messages?.catchUp();
    if (!faults.every((each) => LOSSLESS.includes(each.name))) this.#messages?.history.doubt();
    const startMicros = sharedMicros();
    await Promise.all(
      faults.map(async (each, index) => {
        if (index > 0) await Bun.sleep(this.#random.between(...OVERLAP_MS));
        await this.#run(each, isDouble);
      }),
    );
    const healedMicros = sharedMicros();
    this.#failures.push(...this.#lab.crashes());
    const isWhole = await this.#attempt(`after ${name}`, async () => {
      await this.#lab.heal();
      await this.#lab.untilWhole();
    });
    if (!isWhole) return;
    this.#failures.push(...this.#lab.crashes());
    const wholeMicros = sharedMicros();
    for (const each of faults)
      this.#faults.push({ name: each.name, startMicros, healedMicros, wholeMicros });
    await this.#audit();
    await this.#checkClients();
    await this.#messages?.catchUp();
    const lasted = ((healedMicros - startMicros) / 1e6).toFixed(1);
    const healing = ((wholeMicros - healedMicros) / 1e6).toFixed(1);
    const missing = [...this.#missing.values()].reduce((sum, count) => sum + count, 0);
    const found = missing === 0 ? "" : `, ${missing} writes are missing`;
    this.#options.say(
      `${this.#elapsed()} s: ${name} for ${lasted} s, whole after ${healing} s${found}`,
    );
  }

  async #run(fault: Fault, isDouble: boolean): Promise<void> {
    try {
      await fault.run(this.#lab);
    } catch (error) {
      const text = `${fault.name}: ${error instanceof Error ? error.message : error}`;
      if (isDouble && error instanceof FaultImpossible) this.#options.say(text);
      else this.#failures.push(text);
    }
  }

  /** Reads what was written of late, and some of the rest. */
  async #audit(): Promise<void> {
    const keys = [...this.#history.keys.keys()];
    const newest = keys.reduce((max, key) => Math.max(max, generationOf(key)), 0);
    const recent = keys.filter((key) => generationOf(key) > newest - AUDITED_GENERATIONS);
    const old = this.#random.shuffle(keys.filter((key) => !recent.includes(key)));
    const audited = [...recent, ...old.slice(0, AUDITED_OLD)];
    for (const record of await this.#auditor.read(audited)) this.#history.add(record);
    const lostIn = (key: string) => lostOf(this.#history.keys.get(key)!.operations).length;
    const suspects = audited.filter((key) => lostIn(key) > 0);
    // The write whose value was read may not have been reported yet.
    if (suspects.length > 0) await Bun.sleep(REPORTED_MS_MAX);
    for (const key of suspects) if (lostIn(key) > 0) this.#missing.set(key, lostIn(key));
  }

  async #readAll(): Promise<void> {
    const keys = [...this.#history.keys.keys()];
    for (const record of await this.#auditor.read(keys)) this.#history.add(record);
    this.#failures.push(...(await this.#auditor.compareReplicas(keys)));
    if (this.#lab.moves !== undefined)
      this.#failures.push(...(await auditCounts(this.#lab, this.#history)));
  }
}

/** Names of the faults that a target can be given here; says why when there are fewer than there could be. */
export function faultsFor(
  target: TargetName,
  hasMoves: boolean,
  say: (line: string) => void,
): string[] {
  const why = whyNoDiskErrors();
  const possible = hasMoves ? MOVE_FAULTS : FAULTS.filter(({ on }) => on.includes(target));
  if (why === "" || target !== "dkv") return possible.map(({ name }) => name);
  say(`no disk errors: ${why}`);
  return possible.filter(({ name }) => !TRACED_FAULTS.includes(name)).map(({ name }) => name);
}
