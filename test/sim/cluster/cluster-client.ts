/**
 * A simulated client of a cluster: it sends commands to the node that it takes for the writer of the key, or to any node,
 * and notes everything in the history. What is refused is tried elsewhere; a command without an answer in time has an
 * unknown outcome.
 *
 *   documents   a coordinator of its own says who the writer is
 *   redirects   any node, and whoever that one names
 *   forwarding  any node, which passes on what is not its own
 *
 * Every value is written once. A key serves one purpose and is left after a while:
 *
 *   register, claim, counter, list, expiring   single commands, some of them over a connection that has said READONLY
 *   watched                                    WATCH, GET, MULTI, SET, EXEC, with pauses in between
 *   pair                                       two keys that are written and read together, in transactions and scripts
 *   (job-queue.ts)                             collections, and commands that wait for elements
 *   (own-keys.ts)                              long pipelines
 *   (own-collections.ts)                       long pipelines over collections; in the scenario "patches" only
 *   (own-documents.ts)                         hashes and their index; in the scenario "search" only
 *   (own-series.ts)                            time series with rules and labels; in the scenario "series" only
 *   (../once/own-books.ts)                     pipelines with transactions, scripts and pops; in the scenario "once" only
 *   (own-databases.ts)                         long pipelines over many keys and databases; in a plain cluster only
 *
 * Reads at replicas are part of the history like all others. Only every third client accepts stale reads with READONLY.
 *
 * In a plain cluster the history calls a key `name@database`. Each name is used in all shared databases, so a command in a
 * wrong one disturbs two histories. The keys of a pair, of the queue and of one watch have different slots there.
 */
import { type SlotHash, slotOfName } from "../../../src/base/slots/slot.ts";
import { MemoryCoordinator } from "../../../src/cluster/coordination/memory-coordinator.ts";
import type { MemoryEnsemble } from "../../../src/cluster/coordination/memory-ensemble.ts";
import type { ClusterMode } from "../../../src/cluster/current-topology.ts";
import type { JobQueue } from "../../support/job-queue.ts";
import type { ReplyValue } from "../../support/raw-connection.ts";
import type { Asked, History } from "../history.ts";
import { OwnBooks } from "../once/own-books.ts";
import type { Life } from "../process.ts";
import type { SimRandom } from "../random.ts";
import type { StringCall, StringResult } from "../string-model.ts";
import { ClientLink, type Command, type DoubtWatcher, type Reply } from "./client-link.ts";
import { SHARED_DATABASES } from "./cluster-protocol.ts";
import type { ClientMix, ClientWay } from "./cluster-swarm.ts";
import { OwnCollections } from "./own-collections.ts";
import { OwnDatabases } from "./own-databases.ts";
import { OwnDocuments } from "./own-documents.ts";
import { OwnKeys, type Pipeline } from "./own-keys.ts";
import { OwnSeries } from "./own-series.ts";
import { pairScript, WIDE_APPENDS, WIDE_VALUE_BYTES } from "./pair-scripts.ts";
import { commandOf, resultOf } from "./string-requests.ts";
import { TopologyReader } from "./topology-reader.ts";

export interface ClientOptions {
  readonly id: number;
  readonly servers: readonly string[];
  readonly history: History;
  readonly queue: JobQueue;
  readonly doubts: DoubtWatcher;
  readonly mix: ClientMix;
  readonly way: ClientWay;
  readonly mode: ClusterMode;
  readonly slotHash: SlotHash;
  readonly endsInDoubt: boolean;
  /** Whether a feed may refuse its writes by READONLY. */
  readonly hasFeed: boolean;
  readonly ensemble: MemoryEnsemble;
  readonly areReadsStale: boolean;
  /** False: the client has done enough. */
  goesOn(): boolean;
  /** A writer has done what it was asked. */
  onAnswer(): void;
  /** A key of its own is in use. */
  onKey(name: string): void;
  /** Counts an event for the report. */
  count(what: string): void;
}

const KINDS = ["register", "claim", "counter", "list", "expiring", "watched", "pair"] as const;
type Kind = (typeof KINDS)[number];

/** Data that one client alone uses. */
interface Own {
  pipeline(length: number): Pipeline;
  readAll(): Pipeline;
}

const RETRY_MS = 50;
const READ_SHARE = 0.35;
const NARROW_READ_SHARE = 0.8;
const SESSION_MS = 4000;
/** More than a unit writes of one value with segments of any size here (store.ts). */
const STAGED_BYTES = 64 * 1024 + 1;
const STAGED_BYTES_MAX = 256 * 1024;
const SCRIPT_CALLS_MAX = 300;
const PIPELINE_SHARE = 0.05;
const BUSY_SHARE = 0.8;
const BUSY_PIPELINE_MAX = 20;
const DATABASES_SHARE = 0.15;
const PIPELINE_MAX = 100;
const BOOK_PIPELINE_MAX = 30;
const QUEUE_SHARE = 0.1;
const TAKE_MS_MAX = 1000;
const MGET_SHARE = 0.05;
const MGET_KEYS = 3;
const PAUSE_SHARE = 0.01;
const PAUSE_MS_MAX = 300;
/** On average, in the middle of an update: long enough for links to end, and writers. */
const UPDATE_REST_MS = 200;
const SECOND_WATCH_SHARE = 0.3;
const MULTI: Command = ["MULTI"];
const EXEC: Command = ["EXEC"];

/** Returns the errors that no client of a plain cluster may get. */
function neverIfPlain({ endsInDoubt, hasFeed }: ClientOptions): RegExp {
  const errors = ["MOVED ", "CROSSSLOT ", "CLUSTERDOWN "];
  if (!hasFeed) errors.push("READONLY ");
  // A read that has lost two writers is still answered UNKNOWN.
  if (endsInDoubt) errors.push("UNKNOWN (?!two primaries)");
  return new RegExp(`^-(${errors.join("|")})`);
}

function kindOf(key: string): Kind {
  return key.slice(0, key.indexOf("-")) as Kind;
}

/** Returns the key as commands name it. */
function nameOf(key: string): string {
  return key.split("@")[0]!;
}

function databaseOf(key: string): number {
  return Number(key.split("@")[1] ?? 0);
}

/** Returns another one of the shared databases. */
function nextDatabase(key: string): number {
  const at = SHARED_DATABASES.indexOf(databaseOf(key));
  return SHARED_DATABASES[(at + 1) % SHARED_DATABASES.length]!;
}

export class ClusterClient {
  readonly #life: Life;
  readonly #options: ClientOptions;
  readonly #random: SimRandom;
  readonly #topology: TopologyReader | undefined = undefined;
  /** By server; those that have said READONLY apart. */
  readonly #links = new Map<string, ClientLink>();
  readonly #ownKeys: OwnKeys;
  readonly #ownCollections: OwnCollections;
  readonly #ownDocuments: OwnDocuments;
  readonly #ownSeries: OwnSeries;
  readonly #ownBooks: OwnBooks;
  /** Undefined in a sharded cluster, and if reads may be stale. */
  readonly #ownDatabases: OwnDatabases | undefined = undefined;
  readonly #isPlain: boolean;
  /** Whether its READONLY connections say CLIENT READS STALE. */
  readonly #acceptsStale: boolean;
  /** Who was named as the writer of a slot. */
  readonly #named = new Map<number, string>();
  #lastValue = 0;

  constructor(life: Life, options: ClientOptions) {
    this.#life = life;
    this.#options = options;
    this.#random = life.random;
    const { id, mix, areReadsStale, onKey } = options;
    const { valueBytes, busyTag: tag } = mix;
    const { random } = life;
    this.#ownKeys = new OwnKeys({ id, random, valueBytes, tag, areReadsStale, onKey });
    this.#ownCollections = new OwnCollections({ id, random: life.random, onKey });
    this.#ownSeries = new OwnSeries({ id, random, onKey });
    this.#ownDocuments = new OwnDocuments({ id, random, onKey });
    this.#ownBooks = new OwnBooks(id, random, onKey);
    this.#isPlain = options.mode === "plain";
    this.#acceptsStale = id % 3 === 2;
    if (this.#isPlain && !areReadsStale)
      this.#ownDatabases = new OwnDatabases(id, life.random, options.count);
    if (options.way !== "documents") return;
    const coordinator = new MemoryCoordinator(options.ensemble, {
      clock: life.clock,
      sessionTimeoutMs: SESSION_MS,
      latencyMs: () => this.#random.exponential(1),
    });
    this.#topology = new TopologyReader(coordinator);
    this.#topology.refresh();
  }

  async run(): Promise<void> {
    while (this.#options.goesOn()) {
      await this.#think();
      if (this.#isChosen(this.#options.mix.searchShare))
        await this.#pipeline(this.#ownDocuments, this.#random.magnitude(1, PIPELINE_MAX));
      else if (this.#isChosen(this.#options.mix.seriesShare))
        await this.#pipeline(this.#ownSeries, this.#random.magnitude(1, PIPELINE_MAX));
      else if (this.#isChosen(this.#options.mix.bookShare))
        await this.#pipeline(this.#ownBooks, this.#random.magnitude(1, BOOK_PIPELINE_MAX));
      else await this.#step();
    }
    await this.#readOwn(this.#ownKeys);
    await this.#readOwn(this.#ownCollections);
    await this.#readOwn(this.#ownBooks);
    if (this.#options.mix.searchShare !== undefined) await this.#readOwn(this.#ownDocuments);
    if (this.#options.mix.seriesShare !== undefined) await this.#readOwn(this.#ownSeries);
    if (this.#ownDatabases !== undefined) await this.#readOwn(this.#ownDatabases);
  }

  async #step(): Promise<void> {
    const { mix } = this.#options;
    const random = this.#random;
    const busyShare = mix.busyTag === undefined ? undefined : BUSY_SHARE;
    const isReadonly = random.chance(mix.replicaShare);
    if (mix.isNarrow === true) await this.#useNarrowKey(isReadonly);
    else if (this.#isChosen(mix.collectionShare))
      await this.#pipeline(this.#ownCollections, random.magnitude(2, PIPELINE_MAX));
    else if (this.#ownDatabases !== undefined && random.chance(DATABASES_SHARE))
      await this.#pipeline(this.#ownDatabases, random.magnitude(2, PIPELINE_MAX));
    else if (this.#isChosen(busyShare))
      await this.#pipeline(this.#ownKeys, random.between(2, BUSY_PIPELINE_MAX));
    else if (random.chance(PIPELINE_SHARE))
      await this.#pipeline(this.#ownKeys, random.magnitude(2, PIPELINE_MAX), isReadonly);
    else if (random.chance(MGET_SHARE)) await this.#readSeveral(isReadonly);
    else if (random.chance(PAUSE_SHARE)) await this.#pauseOthers();
    else if (random.chance(QUEUE_SHARE)) await this.#useQueue();
    else if (random.chance(mix.updateShare))
      await this.#update(this.#chooseKey("watched"), isReadonly);
    else await this.#useKey(this.#chooseKey(random.pick(KINDS)), isReadonly);
  }

  async #useKey(key: string, isReadonly: boolean): Promise<void> {
    if (this.#random.chance(READ_SHARE)) await this.operate(key, { kind: "get" }, isReadonly);
    else if (kindOf(key) === "watched") await this.#update(key, isReadonly);
    else await this.operate(key, this.#chooseWrite(key));
  }

  async #useNarrowKey(isReadonly: boolean): Promise<void> {
    const key = this.#chooseKey(this.#random.chance(0.8) ? "register" : "expiring");
    if (this.#random.chance(NARROW_READ_SHARE))
      await this.operate(key, { kind: "get" }, isReadonly);
    else await this.operate(key, this.#chooseWrite(key));
  }

  async #useQueue(): Promise<void> {
    const { queue } = this.#options;
    if (this.#random.chance(0.45)) {
      await queue.add(async (commands) => (await this.#askQueue(commands))?.outcome ?? "refused");
      return;
    }
    const reply = await this.#askQueue([queue.take(this.#random.magnitude(1, TAKE_MS_MAX) / 1000)]);
    if (reply?.outcome === "unknown") queue.unknownTakes++;
    else if (typeof reply?.value === "string") queue.delivered.push(reply.value);
  }

  /** Throws if the queue is not as its clients were told. Returns false if it could not be read. */
  async auditQueue(): Promise<boolean> {
    const { queue } = this.#options;
    const reply = await this.#askQueue(queue.audit);
    if (reply?.outcome !== "done") return false;
    const faults = queue.faultsOf(reply.value);
    if (faults.length > 0) throw new Error(faults.join("\n"));
    return true;
  }

  /** Returns the last reply; undefined if nothing was sent. */
  async #askQueue(commands: readonly Command[]): Promise<Reply | undefined> {
    const slot = slotOfName(this.#options.queue.tag, this.#options.slotHash);
    const link = await this.#connect(slot, false);
    if (link === undefined) return undefined;
    const database = this.#isPlain ? SHARED_DATABASES[1] : 0;
    const reply = (await link.ask(commands, database)).at(-1)!;
    if (reply.outcome !== "done") await this.#retryLater(slot, link, reply);
    return reply;
  }

  /** One operation; whether it was done. */
  async operate(key: string, call: StringCall, isReadonly = false): Promise<boolean> {
    const slot = slotOfName(key, this.#options.slotHash);
    const link = await this.#connect(slot, isReadonly);
    if (link === undefined) return false;
    const asked = this.#options.history.begin(this.#options.id, key, call);
    const isPair = kindOf(key) === "pair";
    const saysReadonly = isPair && isReadonly && this.#random.chance(0.5);
    const { wideShare, scriptShare } = this.#options.mix;
    const isWide = isPair && call.kind === "set" && this.#isChosen(wideShare);
    const isScript = isPair && this.#isChosen(scriptShare);
    let commands = [commandOf(nameOf(key), call)];
    if (isScript) commands = [this.#pairScript(key, call, isWide)];
    else if (isPair) commands = this.#pairCommands(key, call, saysReadonly);
    if (isWide && !isScript) this.#widen(commands);
    const reply = (await link.ask(commands, databaseOf(key))).at(-1)!;
    const isDone = reply.outcome === "done";
    if (isWide) this.#options.count(`wide units ${reply.outcome}`);
    if (isScript) this.#options.count(`held scripts ${reply.outcome}`);
    if (!isDone) this.#note(asked, reply);
    else if (kindOf(key) === "pair")
      this.#answer(asked, reply, this.#pairResult(key, call, reply.value), isReadonly);
    else this.#answer(asked, reply, resultOf(call, reply.value), isReadonly);
    if (!isDone) await this.#retryLater(slot, link, reply);
    return isDone;
  }

  #isChosen(share: number | undefined): boolean {
    return share !== undefined && this.#random.chance(share);
  }

  #pairScript(key: string, call: StringCall, isWide: boolean): Command {
    return pairScript({
      prefix: this.#isPlain ? nameOf(key) : `{${key}}`,
      value: call.kind === "set" ? call.value : undefined,
      callsBetween: this.#random.magnitude(1, SCRIPT_CALLS_MAX),
      isWide,
      secondDatabase: this.#isPlain ? nextDatabase(key) : undefined,
    });
  }

  /** Makes a pair's transaction longer than any segment, by values of its first key that no read may see. */
  #widen(commands: Command[]): void {
    const name = commands[1]![1]!;
    const appends = Array.from({ length: WIDE_APPENDS }, (): Command => ["APPEND", name, "x"]);
    commands.splice(1, 0, ["SET", name, "half".padEnd(WIDE_VALUE_BYTES, "x")], ...appends);
  }

  /** `saysReadonly`: within the transaction once more, where it is the owner's session that hears it. */
  #pairCommands(key: string, call: StringCall, saysReadonly: boolean): Command[] {
    const first: Command[] = saysReadonly ? [MULTI, ["READONLY"]] : [MULTI];
    if (!this.#isPlain)
      return [...first, commandOf(`{${key}}a`, call), commandOf(`{${key}}b`, call), EXEC];
    const select = ["SELECT", `${nextDatabase(key)}`];
    const name = nameOf(key);
    return [MULTI, commandOf(`${name}a`, call), select, commandOf(`${name}b`, call), EXEC];
  }

  /** Both keys were written by the same transaction. */
  #pairResult(key: string, call: StringCall, value: ReplyValue): StringResult {
    if (!Array.isArray(value)) throw new Error(`${key}: EXEC without WATCH answers ${value}`);
    const [one, other] = [value.at(this.#isPlain ? 0 : -2), value.at(-1)];
    if (one !== other) throw new Error(`${key}: a transaction shows ${one} beside ${other}`);
    return resultOf(call, one);
  }

  /** What depends on what was read must not be written when that has changed. */
  async #update(key: string, isReadonly: boolean): Promise<void> {
    const link = await this.#connect(slotOfName(key, this.#options.slotHash), isReadonly);
    if (link === undefined) return;
    const from = await this.#readWatched(link, key, isReadonly);
    if (from !== undefined && (await this.#watchMore(link, key)))
      await this.#writeWatched(link, key, from);
    else if (link.isOpen) await link.ask([["UNWATCH"]]);
  }

  /** Undefined: it could not be read. */
  async #readWatched(
    link: ClientLink,
    key: string,
    isReadonly: boolean,
  ): Promise<string | null | undefined> {
    const { history, id } = this.#options;
    const [watched] = await link.ask([["WATCH", nameOf(key)]], databaseOf(key));
    if (watched!.outcome !== "done") {
      await this.#retryLater(slotOfName(key, this.#options.slotHash), link, watched!);
      return undefined;
    }
    await this.#maybeThink();
    if (!link.isOpen) return undefined;
    const asked = history.begin(id, key, { kind: "get" });
    const [read] = await link.ask([["GET", nameOf(key)]]);
    if (read!.outcome !== "done") {
      this.#note(asked, read!);
      return undefined;
    }
    const value = read!.value as string | null;
    // A replica may answer once the watch is broken, and another node before: nothing can be said of the order.
    if (isReadonly && this.#acceptsStale) asked.seenAt(`${id}.${++this.#lastValue}`, value);
    else this.#answer(asked, read!, value, isReadonly);
    return value;
  }

  /** The same key, or another one of its slot; in a plain cluster, in another database: neither ends the first watch. False: it has failed. */
  async #watchMore(link: ClientLink, key: string): Promise<boolean> {
    if (!this.#random.chance(SECOND_WATCH_SHARE)) return true;
    await this.#pause(this.#random.exponential(UPDATE_REST_MS));
    if (!link.isOpen) return false;
    const isSame = this.#random.chance(0.5);
    const [watched] = this.#isPlain
      ? await link.ask([["WATCH", isSame ? nameOf(key) : "other"]], nextDatabase(key))
      : await link.ask([["WATCH", isSame ? key : `{${key}}other`]]);
    return watched!.outcome === "done";
  }

  async #writeWatched(link: ClientLink, key: string, from: string | null): Promise<void> {
    if (this.#random.chance(0.5)) await this.#pause(this.#random.exponential(UPDATE_REST_MS));
    if (!link.isOpen) return;
    const { history, id, onAnswer } = this.#options;
    const value = this.#nextValue();
    const asked = history.begin(id, key, { kind: "update", from, value });
    const write = ["SET", nameOf(key), value];
    const replies =
      this.#isPlain && this.#random.chance(0.5)
        ? await link.ask([MULTI, ["SELECT", `${databaseOf(key)}`], write, EXEC])
        : await link.ask([MULTI, write, EXEC], databaseOf(key));
    const last = replies.at(-1)!;
    if (last.outcome !== "done") {
      this.#note(asked, last);
      await this.#retryLater(slotOfName(key, this.#options.slotHash), link, last);
      return;
    }
    if (last.value === null) asked.refused();
    else asked.answered(true);
    onAnswer();
  }

  /** Keys of several slots in one command. */
  async #readSeveral(isReadonly: boolean): Promise<void> {
    const { history, id } = this.#options;
    const kinds = KINDS.filter((kind) => kind !== "pair");
    const database = this.#chooseDatabase();
    const keys = Array.from({ length: MGET_KEYS }, () =>
      this.#chooseKey(this.#random.pick(kinds), database),
    );
    const slot = slotOfName(keys[0]!, this.#options.slotHash);
    const link = await this.#connect(slot, isReadonly);
    if (link === undefined) return;
    const asked = keys.map((key) => history.begin(id, key, { kind: "get" }));
    const [reply] = await link.ask([["MGET", ...keys.map(nameOf)]], database);
    for (const [index, each] of asked.entries()) {
      if (reply!.outcome !== "done") this.#note(each, reply!);
      else this.#answer(each, reply!, (reply!.value as (string | null)[])[index]!, isReadonly);
    }
  }

  async #pipeline(own: Own, length: number, isReadonly = false): Promise<void> {
    const link = await this.#connect(undefined, isReadonly && !this.#acceptsStale);
    if (link === undefined) return;
    const { commands, check } = own.pipeline(length);
    const replies = await link.ask(commands, 0);
    if (this.#isPlain && !link.isOpen) this.#options.count("pipelines cut short");
    check(replies);
  }

  /** All commands at a node wait, after it has been decided where they run; by then that may be elsewhere. */
  async #pauseOthers(): Promise<void> {
    const link = await this.#connect(undefined, false);
    const kind = this.#random.pick(["WRITE", "ALL"]);
    const ms = this.#random.magnitude(5, PAUSE_MS_MAX);
    await link?.ask([["CLIENT", "PAUSE", `${ms}`, kind]]);
  }

  /** What is left of its own keys is there. */
  async #readOwn(own: Own): Promise<void> {
    for (;;) {
      const { commands, check } = own.readAll();
      if (commands.length === 0) return;
      // With crc16 no node answers a cluster client for keys of several sets.
      const link = await this.#connect(undefined, false, this.#options.slotHash === "crc16");
      if (link === undefined) continue;
      const replies = await link.ask(commands, 0);
      check(replies);
      if (replies.every(({ outcome }) => outcome === "done")) return;
      await this.#pause(this.#random.exponential(RETRY_MS));
    }
  }

  #answer(asked: Asked, reply: Reply, result: StringResult, isReadonly: boolean): void {
    if (isReadonly && this.#acceptsStale && reply.node !== undefined) {
      asked.seenAt(reply.node, result);
      return;
    }
    asked.answered(result);
    this.#options.onAnswer();
  }

  #note(asked: Asked, { outcome }: Reply): void {
    if (outcome === "refused") asked.refused();
  }

  /** A connection to whoever is taken for the writer of a slot, or to any node; undefined: there is none now. */
  async #connect(
    slot: number | undefined,
    isReadonly: boolean,
    isAlone = false,
  ): Promise<ClientLink | undefined> {
    const { servers, way, mix } = this.#options;
    const isAny = slot === undefined || isReadonly || way === "forwarding";
    const writer = isAny ? undefined : (this.#named.get(slot) ?? this.#topology?.writerOf(slot));
    const server = writer ?? this.#random.pick(servers);
    const place = `${server} ${isReadonly} ${isAlone}`;
    const open = this.#links.get(place);
    if (open?.isOpen === true) return open;
    const hasMap = way === "documents" && !isAlone;
    const isNamed = isAlone || way === "forwarding" || (hasMap && this.#options.id % 2 === 1);
    const neverTold = this.#isPlain ? neverIfPlain(this.#options) : undefined;
    const kind = { isReadonly, isNamed, isAlone, hasMap: hasMap && !this.#isPlain, neverTold };
    const isStale = isReadonly && this.#acceptsStale;
    const { meetsDamage, timeoutMs } = mix;
    const judged = {
      meetsDamage,
      takesErrors: mix.bookShare !== undefined,
      doubts: this.#options.doubts,
    };
    const link = new ClientLink(this.#life, server, { ...kind, isStale, ...judged }, timeoutMs);
    this.#links.set(place, link);
    if (await link.open()) return link;
    if (slot !== undefined) this.#named.delete(slot);
    this.#topology?.refresh();
    await this.#pause(this.#random.exponential(RETRY_MS));
    return undefined;
  }

  async #retryLater(slot: number, { server }: ClientLink, { movedTo }: Reply): Promise<void> {
    this.#named.delete(slot);
    if (movedTo !== undefined && movedTo !== server) this.#named.set(slot, movedTo);
    this.#topology?.refresh();
    await this.#pause(this.#random.exponential(RETRY_MS));
  }

  async #maybeThink(): Promise<void> {
    if (this.#random.chance(0.5)) await this.#think();
  }

  #think(): Promise<void> {
    return this.#pause(this.#random.exponential(this.#options.mix.thinkMicros) / 1000);
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.#life.clock.after(ms, resolve));
  }

  #chooseDatabase(): number {
    return this.#isPlain ? this.#random.pick(SHARED_DATABASES) : 0;
  }

  #chooseKey(kind: Kind, database = this.#chooseDatabase()): string {
    const { keyMs, keysPerKind } = this.#options.mix;
    const round = Math.floor(this.#life.nowMicros() / 1000 / keyMs);
    const name = `${kind}-${this.#random.below(keysPerKind)}-${round}`;
    return this.#isPlain ? `${name}@${database}` : name;
  }

  #chooseLength(): number {
    const { stagedShare, valueBytes } = this.#options.mix;
    const isStaged = stagedShare > 0 && this.#random.chance(stagedShare);
    return isStaged
      ? this.#random.between(STAGED_BYTES, STAGED_BYTES_MAX)
      : this.#random.below(valueBytes);
  }

  #nextValue(): string {
    return `[${this.#options.id}.${++this.#lastValue}]`;
  }

  #chooseWrite(key: string): StringCall {
    const value = this.#nextValue();
    switch (kindOf(key)) {
      case "register":
        return { kind: "set", value: value.padEnd(this.#chooseLength(), "x") };
      case "claim":
        return this.#random.chance(0.5) ? { kind: "del" } : { kind: "setnx", value };
      case "counter":
        return { kind: "incr", by: this.#random.between(1, 3) };
      case "expiring": {
        const ms = 1 + Math.floor(this.#random.exponential(this.#options.mix.expiryMs));
        return { kind: "setpx", value, ms };
      }
      case "list":
        return { kind: "append", value };
      default:
        return { kind: "set", value };
    }
  }
}
