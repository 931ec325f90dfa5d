/**
 * Imports into a simulated cluster, one after the other, as `dkv import` makes them: production's cutter and Feed for each set.
 *
 *   open at all sets ─► batches, while a client reads the keys ─► the keys are prolonged, or left ─► FEED CLOSE ─► a rest
 *
 * While all sets are fed, no slot may change its set, and under READONLY no client may write. At the end each kept key has had
 * every command once, and no node has any of the others.
 */
import { type SlotHash, slotOfName } from "../../../src/base/slots/slot.ts";
import { hasSlot } from "../../../src/base/slots/slot-ranges.ts";
import type { ReplicaSetDocument } from "../../../src/cluster/coordination/documents.ts";
import type { ClusterMode } from "../../../src/cluster/current-topology.ts";
import { CommandCutter } from "../../../src/migration/psync/cutter.ts";
import { Feed } from "../../../src/migration/psync/feed.ts";
import { FeedRefusal } from "../../../src/migration/psync/feed-connection.ts";
import { encodeWords } from "../../../src/resp/request-encoder.ts";
import type { Life } from "../process.ts";
import { ClientLink, type Command, type Reply } from "./client-link.ts";
import type { ClusterNodes } from "./cluster-nodes.ts";
import { SHARED_DATABASES } from "./cluster-protocol.ts";
import { FED_KINDS, FedKey } from "./fed-key.ts";
import { FeedLink } from "./feed-link.ts";

export interface FeederOptions {
  readonly nodes: ClusterNodes;
  readonly mode: ClusterMode;
  readonly slotHash: SlotHash;
  goesOn(): boolean;
  /** A key is in use, so its slot is worth moving. */
  onKey(name: string): void;
  count(what: string): void;
}

interface FedSet {
  readonly document: ReplicaSetDocument;
  readonly feed: Feed;
  readonly cutter: CommandCutter;
}

const KEYS = 9;
const KEPT_SHARE = 0.7;
const READ_ONLY_SHARE = 0.25;
const IMPORT_MS = [1000, 10_000] as const;
const REST_MS = 1500;
const STEP_MS = 60;
const BATCHES_MAX = 8;
const CHANGES_MAX = 4;
const RETRY_MS = 200;
const TIMEOUT_MS = 5000;
const IS_GONE = new FeedRefusal("ERR the set has retired");
/** An import may fail to begin for these reasons. */
const NOT_NOW = /^ERR (slots are moving|a node of the cluster runs|the set has retired)/;
const LINK_KIND = { isReadonly: false, isNamed: false, hasMap: false, neverTold: undefined };

function layoutOf(sets: readonly ReplicaSetDocument[]): string {
  return JSON.stringify(sets.map(({ id, slots }) => [id.slice(0, 6), slots]).sort());
}

export class ClusterFeeder {
  readonly #life: Life;
  readonly #options: FeederOptions;
  readonly #keys: FedKey[] = [];
  readonly #links = new Map<string, ClientLink>();

  constructor(life: Life, options: FeederOptions) {
    this.#life = life;
    this.#options = options;
  }

  async run(): Promise<void> {
    for (let serial = 1; this.#options.goesOn(); serial++) {
      const isDone = await this.#import(`source-${serial}`);
      await this.#pause(isDone ? REST_MS : RETRY_MS);
    }
  }

  /** Throws if a kept key is not as at the source. Resolves when all others are gone. */
  async audit(): Promise<void> {
    for (const key of this.#keys.filter(({ isKept }) => isKept)) {
      let reply = await this.#ask(key, key.read);
      while (reply?.outcome !== "done") reply = await this.#ask(key, key.read);
      const [found, wanted] = [reply.value, key.value].map((value) =>
        JSON.stringify(value).replaceAll(/x+/g, "x"),
      );
      if (found !== wanted) throw new Error(`the fed key ${key.name} is ${found}, not ${wanted}`);
    }
    for (const { name, database } of this.#keys.filter(({ isKept }) => !isKept)) {
      for (const server of this.#options.nodes.serversOf(this.#ownerOf(name)))
        while (await server.stores(database, name)) await this.#pause(RETRY_MS);
      this.#options.count("fed keys expired");
    }
  }

  /** The sets that have slots, as they are in truth. */
  get #sets(): ReplicaSetDocument[] {
    return this.#options.nodes.sets.filter(({ slots }) => slots.length > 0);
  }

  #ownerOf(name: string): ReplicaSetDocument {
    return this.#sets.find((set) => this.#owns(set, name))!;
  }

  #owns({ slots }: ReplicaSetDocument, name: string): boolean {
    return hasSlot(slots, slotOfName(name, this.#options.slotHash));
  }

  /** Returns false if it could not begin. */
  async #import(source: string): Promise<boolean> {
    const isReadOnly = this.#life.random.chance(READ_ONLY_SHARE);
    const documents = this.#sets;
    if (documents.length === 0) return false;
    const sets = documents.map((document) => this.#feedOf(document, source, isReadOnly));
    const opened = await Promise.allSettled(sets.map(({ feed }) => feed.open()));
    const refusals = opened.flatMap((each) => (each.status === "rejected" ? [each.reason] : []));
    for (const error of refusals) if (!NOT_NOW.test(error.message)) throw error;
    const isOpen = refusals.length === 0 && layoutOf(this.#sets) === layoutOf(documents);
    if (isOpen) await this.#stream(source, sets, isReadOnly);
    this.#options.count(isOpen ? "imports" : "imports refused");
    for (const { feed } of sets)
      await feed.end().catch((error) => error === IS_GONE || Promise.reject(error));
    return isOpen;
  }

  #feedOf(document: ReplicaSetDocument, source: string, isReadOnly: boolean): FedSet {
    const connect = () => {
      const set = this.#options.nodes.sets.find(({ id }) => id === document.id);
      const writer = set && this.#writerOf(set);
      if (writer !== undefined) return FeedLink.open(this.#life, writer);
      return Promise.reject(set === undefined ? IS_GONE : new Error("the set has no writer"));
    };
    const warn = () => this.#options.count("batches sent again");
    const feed = new Feed({ source, isReadOnly, connect, warn, clock: this.#life.clock });
    return { document, feed, cutter: new CommandCutter({ offset: 0, database: 0 }) };
  }

  #writerOf({ writer }: ReplicaSetDocument): string | undefined {
    const { servers } = this.#options.nodes;
    return [...servers.values()].find(({ identity }) => identity.nodeId === writer)?.name;
  }

  async #stream(source: string, sets: readonly FedSet[], isReadOnly: boolean): Promise<void> {
    const { random, clock } = this.#life;
    const keys = Array.from({ length: KEYS }, (_, at) => this.#newKey(`${source}-${at}`));
    const endMs = clock.monotonicMs() + random.magnitude(...IMPORT_MS);
    const isOver = () => clock.monotonicMs() >= endMs || !this.#options.goesOn();
    const feedSet = async (set: FedSet) => {
      const own = keys.filter(({ name }) => this.#owns(set.document, name));
      const applied: Promise<void>[] = [];
      while (own.length > 0 && !isOver()) {
        for (let left = random.between(1, CHANGES_MAX); left > 0; left--) {
          const key = random.pick(own);
          this.#write(set, key, key.change(random));
        }
        applied.push(this.#apply(set));
        if (applied.length >= BATCHES_MAX) await applied.shift();
        if (random.chance(0.5)) await this.#pause(2 * STEP_MS);
      }
      for (const key of own) this.#write(set, key, key.end(random.chance(KEPT_SHARE)));
      await Promise.all([...applied, this.#apply(set)]);
    };
    const beClient = async () => {
      while (!isOver()) await this.#meddle(random.pick(keys), isReadOnly);
    };
    await Promise.all([...sets.map(feedSet), beClient()]);
    const [before, after] = [sets.map(({ document }) => document), this.#sets].map(layoutOf);
    if (after !== before) throw new Error(`slots have moved while fed: ${before}, then ${after}`);
  }

  #newKey(name: string): FedKey {
    const { random } = this.#life;
    const database = this.#options.mode === "plain" ? random.pick(SHARED_DATABASES) : 0;
    const key = new FedKey(name, database, random.pick(FED_KINDS));
    this.#keys.push(key);
    this.#options.onKey(name);
    return key;
  }

  #write({ cutter }: FedSet, { database }: FedKey, commands: readonly Command[]): void {
    for (const words of [["SELECT", `${database}`], ...commands]) {
      const bytes = encodeWords(...words);
      for (let at = 0; at < bytes.length;) at += cutter.fill((into) => bytes.copy(into, 0, at));
    }
  }

  /** Resolves when all that was written is committed. A failure of the feed ends the process. */
  async #apply({ cutter, feed }: FedSet): Promise<void> {
    const applied: Promise<void>[] = [];
    for (let batch = cutter.next(); batch !== undefined; batch = cutter.next()) {
      applied.push(feed.apply(batch, "stream"));
      this.#options.count("batches fed");
    }
    await Promise.all(applied).catch((error) => this.#life.exit(error));
  }

  /** A client's read must not remove an expired key. */
  async #meddle(key: FedKey, isReadOnly: boolean): Promise<void> {
    await this.#ask(key, key.read);
    const reply = isReadOnly ? await this.#ask(key, ["DEL", key.name]) : undefined;
    if (reply?.outcome === "done") throw new Error(`a client deletes ${key.name} under READONLY`);
    if (reply?.outcome === "refused") this.#options.count("writes refused while fed");
    await this.#pause(RETRY_MS);
  }

  /** Asks the key's writer as an ordinary client. Returns undefined if it cannot be reached. */
  async #ask({ name, database }: FedKey, command: Command): Promise<Reply | undefined> {
    const server = this.#writerOf(this.#ownerOf(name));
    const link = server === undefined ? undefined : await this.#linkTo(server);
    const reply = (await link?.ask([command], database))?.[0];
    if (reply?.outcome !== "done") await this.#pause(RETRY_MS);
    return reply;
  }

  async #linkTo(server: string): Promise<ClientLink | undefined> {
    const known = this.#links.get(server);
    if (known?.isOpen === true) return known;
    const link = new ClientLink(this.#life, server, LINK_KIND, TIMEOUT_MS);
    this.#links.set(server, link);
    return (await link.open()) ? link : undefined;
  }

  #pause(meanMs: number): Promise<void> {
    const { clock, random } = this.#life;
    return new Promise((resolve) => clock.after(random.exponential(meanMs), resolve));
  }
}
