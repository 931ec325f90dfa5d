/**
 * Plays a random session of several clients on redis-server and on a plain cluster, step by step. Redis goes first. Then the
 * test waits until dkv has sent each client the same, and its CLIENT LIST says the same.
 *
 * The differences that it lets pass are those of docs/high-availability.md#differences-at-a-replica.
 */
import { SimRandom } from "../sim/random.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { type ClientState, randomStep, type Step } from "./random-steps.ts";
import { Wire } from "./wire.ts";

const CLIENTS = 4;
const SETTLE_MS_MAX = 20_000;
const SHOWN_STEPS = 14;
const FIELDS = /^(id|addr|name|flags|db|sub|psub|ssub|cmd|user|redir|resp)=/;
/** Commands that random-steps.ts sends without a timeout. Twin.waitsForEver says it of WAIT. */
const ENDLESS = /cmd=(blpop|blmove|bzpopmin|xread) /;
const INVALIDATION = /^(?:>2 \$invalidate|[*>]3 \$message \$__redis__:invalidate) (?:\*\d+ )?(.*)$/;
const UNASKED = /^(\+\d+\.\d{6} \[|[*>][34] \$[ps]?message |>2 \$tracking-redir)/;
/** XREAD waits for this key. A replica invalidates it after each such reply. */
const WAITED_KEY = "log";
const SET_UP = [
  "CONFIG SET timeout 0 notify-keyspace-events E$ hash-max-listpack-entries 512 slowlog-max-len 128",
  "FLUSHALL",
  "SCRIPT FLUSH",
  "ACL SETUSER reader reset on >secret ~k1 &news +@all -@write",
];

/** One client, connected to both servers. */
interface Twin {
  readonly name: string;
  readonly node: number;
  readonly redis: Wire;
  readonly dkv: Wire;
  readonly redisId: string;
  readonly dkvId: string;
  /** Keys that dkv may invalidate earlier than Redis, or once more. */
  readonly doubted: Set<string>;
  hasLeft: boolean;
  /** Whether its last step has ended with a WAIT without a timeout. */
  waitsForEver: boolean;
}

/** What a client has got in one step. */
interface Received {
  readonly replies: string;
  /** Messages and lines of MONITOR, sorted: those of different nodes may pass each other. */
  readonly unasked: string[];
  readonly invalidated: string[];
  readonly isClosed: boolean;
}

/** Keeps the fields of CLIENT LIST that do not describe memory or time. */
function shortenClients(text: string): string {
  const shorten = (line: string) => line.split(" ").filter((field) => FIELDS.test(field));
  // The writer knows of a broken watch (d). RESET ends NO-EVICT (e) since Redis 7.2. An additional invalidation finds a
  // broken redirect (R) earlier.
  return text
    .replace(/id=\d+ addr=[^\n]*/g, (line) => `${shorten(line).join(" ")} `)
    .replace(/(?<=flags=)\w+/g, (flags) => flags.replace(/[deNR]/g, ""));
}

/** Redis 7.0 gives the target of a REDIRECT the null of the tracking client's protocol. */
const keyOf = (word: string): string => (word === "_" || word === "$-1" ? "(all)" : word.slice(1));

function received({ frames, isClosed }: Wire, translate: (text: string) => string): Received {
  const texts = frames.map(translate);
  const replies = texts.filter((text) => !INVALIDATION.test(text) && !UNASKED.test(text));
  const unasked = texts.filter((text) => !INVALIDATION.test(text) && UNASKED.test(text));
  const keys = texts.flatMap((text) => INVALIDATION.exec(text)?.[1]?.split(" ") ?? []);
  // Redis has no replicas here, and shows WAIT to monitors earlier.
  return {
    replies: replies
      .map(shortenClients)
      .join(" ")
      .replace(/(?<=\$modules )\*\d+( [%*]\d \$name .*?\$args \*0)+/g, "*0")
      .replace(/(?<=\$version )\S+|(?<=\$role )\S+|(?<=\$replicas :)\d+/g, "?"),
    unasked: unasked
      .filter((text) => !/"WAIT"|tracking-redir-broken/.test(text))
      .map((text) => text.replace(/^\+\S+ /, ""))
      .sort(),
    invalidated: [...new Set(keys.map(keyOf))].filter((key) => key !== WAITED_KEY).sort(),
    isClosed,
  };
}

export class TwinServers {
  readonly #redisPort: number;
  readonly #ports: readonly number[];
  /** They send administrative commands, which MONITOR does not show. */
  #redis!: Wire;
  #nodes: Wire[] = [];
  #twins: Twin[] = [];
  #clients = new Map<string, string>();
  #history: string[] = [];
  /** The kinds of frames that Redis has sent, so that a test can tell what was covered. */
  readonly seen = new Set<string>();

  constructor(redisPort: number, ports: readonly number[]) {
    this.#redisPort = redisPort;
    this.#ports = ports;
  }

  /** Throws at the first difference. `nodes`: where clients connect, as indexes of the ports. `endsIdle`: `timeout` ends the session. */
  async play(seed: number, steps: number, nodes: number[], endsIdle = false): Promise<void> {
    const random = new SimRandom(seed);
    this.#history = [];
    this.#twins = [];
    await this.#open();
    try {
      for (const request of SET_UP) await this.#administer(request);
      const places: Twin[] = [];
      for (let step = 0; step < steps; step++) {
        for (let at = 0; at < CLIENTS; at++)
          if (places[at]?.redis.isClosed !== false)
            places[at] = await this.#connect(random.pick(nodes));
        const twin = random.pick(places);
        await this.#step(twin, randomStep(random, this.#stateOf(twin)), random.pick(places));
      }
      if (endsIdle) await this.#idle();
    } catch (error) {
      const history = this.#history.slice(-SHOWN_STEPS).join("\n");
      throw new Error(
        `seed ${seed}, step ${this.#history.length}:\n${history}\n${(error as Error).message}`,
        { cause: error },
      );
    } finally {
      await this.#end();
    }
  }

  async #open(): Promise<void> {
    this.#redis = await Wire.open(this.#redisPort);
    this.#nodes = await Promise.all(this.#ports.map((port) => Wire.open(port)));
  }

  async #end(): Promise<void> {
    for (const twin of this.#twins) for (const wire of [twin.redis, twin.dkv]) wire.close();
    const endMs = performance.now() + SETTLE_MS_MAX;
    while ((await this.#list(this.#nodes[0]!, true)).size > 0 && performance.now() < endMs)
      await Bun.sleep(1);
    for (const wire of [this.#redis, ...this.#nodes]) wire.close();
  }

  async #administer(request: string, node = 1): Promise<void> {
    const replies = [await this.#redis.ask(request), await this.#nodes[node]!.ask(request)];
    if (replies[0] !== replies[1]) throw new Error(`${request}: ${replies.join(", but dkv: ")}`);
  }

  async #connect(node: number): Promise<Twin> {
    const [redis, dkv] = [await Wire.open(this.#redisPort), await Wire.open(this.#ports[node]!)];
    const [redisId, dkvId] = [await redis.ask("CLIENT ID"), await dkv.ask("CLIENT ID")];
    const twin: Twin = {
      name: `client ${redisId.slice(1)} at node ${node}`,
      node,
      redis,
      dkv,
      redisId: redisId.slice(1),
      dkvId: dkvId.slice(1),
      doubted: new Set(),
      hasLeft: false,
      waitsForEver: false,
    };
    this.#twins.push(twin);
    await this.#settle(twin);
    return twin;
  }

  async #step(twin: Twin, { requests, leaves }: Step, other: Twin): Promise<void> {
    const named = (id: string, { address }: Wire) =>
      requests.map((words) => words.map((word) => ({ $id: id, $addr: address })[word] ?? word));
    const text = named(other.redisId, other.redis)
      .map((words) => words.join(" "))
      .join("; ");
    this.#history.push(
      `${twin.name} [${this.#fieldOf(twin, "flags")}]: ${text}${leaves ? " (leaves)" : ""}`,
    );
    if (!this.#fieldOf(twin, "flags").includes("b")) twin.waitsForEver = text.endsWith("WAIT 9 0");
    twin.redis.send(named(other.redisId, other.redis));
    twin.dkv.send(named(other.dkvId, other.dkv));
    twin.hasLeft = leaves;
    if (leaves) for (const wire of [twin.redis, twin.dkv]) wire.close();
    await this.#settle(twin, requests);
    if (!leaves) return;
    // No reply tells when the writes of a client that has left are committed. This one does.
    await this.#administer("INCR left", twin.node);
    await this.#settle(twin);
  }

  /** Lets `timeout` end the clients that it applies to. It may end the test's own connections too, so each question has a new one. */
  async #idle(): Promise<void> {
    this.#history.push("all clients are idle");
    for (const wire of [this.#redis, ...this.#nodes]) wire.close();
    await this.#setTimeout(1);
    const isSpared = (line: string) => /flags=\w*[PbO]/.test(line);
    const endMs = performance.now() + SETTLE_MS_MAX;
    for (const port of [this.#redisPort, ...this.#ports])
      await until("idle clients have ended", async () => {
        if (performance.now() > endMs) return true;
        const wire = await Wire.open(port);
        const clients = await this.#list(wire, port !== this.#redisPort).catch(() => undefined);
        wire.close();
        return clients?.values().every(isSpared) === true;
      });
    await this.#setTimeout(0);
    await this.#open();
    await this.#settle(this.#twins[0]!);
  }

  async #setTimeout(seconds: number): Promise<void> {
    const request = ["CONFIG", "SET", "timeout", `${seconds}`];
    for (const port of [this.#redisPort, this.#ports[1]!])
      await until("timeout is set", async () => (await askAll(port, [request]))[0] === "OK");
  }

  #stateOf(twin: Twin): ClientState {
    const [flags, resp, command] = ["flags", "resp", "cmd"].map((name) =>
      this.#fieldOf(twin, name),
    );
    return { flags: flags!, resp: resp!, isNew: command === "client|id" && flags === "" };
  }

  #fieldOf(twin: Twin, name: string): string {
    return new RegExp(` ${name}=(\\S*)`).exec(this.#clients.get(twin.redisId) ?? "")?.[1] ?? "";
  }

  /** Gives dkv's text the ids and addresses that the same clients have at Redis. */
  readonly #translate = (text: string): string => {
    const names = new Map(this.#nodes.map(({ address }) => [address, this.#redis.address]));
    for (const { redis, dkv, redisId, dkvId } of this.#twins)
      names.set(dkv.address, redis.address).set(dkvId, redisId);
    return text.replace(/127\.0\.0\.1:\d+|\d{8,}/g, (word) => names.get(word) ?? word);
  };

  /** Returns the lines of the session's clients, by their ids at Redis. */
  async #list(wire: Wire, isDkv: boolean): Promise<Map<string, string>> {
    const text = shortenClients(await wire.ask("CLIENT LIST"));
    const lines = (isDkv ? this.#translate(text) : text).replace("$", "").split("\n");
    const ids = new Set(this.#twins.map(({ redisId }) => redisId));
    const entries = lines.map((line) => [/^id=(\d+)/.exec(line)?.[1] ?? "", line] as const);
    return new Map(entries.filter(([id]) => ids.has(id)));
  }

  /** Redis has run a request and sent all that follows from it when later round trips have ended. */
  async #settleRedis(): Promise<void> {
    const isAtRest = (twin: Twin): boolean => {
      const line = this.#clients.get(twin.redisId);
      if (line === undefined) return twin.redis.isClosed;
      if (twin.hasLeft) return false;
      return !/flags=\w*b/.test(line) || ENDLESS.test(line) || twin.waitsForEver;
    };
    const endMs = performance.now() + SETTLE_MS_MAX;
    for (let rests = 0; rests < 3;) {
      if (performance.now() > endMs)
        throw new Error(`Redis does not rest: ${[...this.#clients.values()].join("\n")}`);
      this.#clients = await this.#list(this.#redis, false);
      rests = this.#twins.every(isAtRest) ? rests + 1 : 0;
    }
  }

  async #settle(actor: Twin, requests: readonly string[][] = []): Promise<void> {
    const before = this.#clients.get(actor.redisId) ?? "";
    await this.#settleRedis();
    const doubts = this.#doubtsOf(actor, before, requests);
    const endMs = performance.now() + SETTLE_MS_MAX;
    // The questions of CLIENT LIST follow what the actor's node has forwarded, so they wait for that.
    for (let matches = 0; matches < 2;) {
      const difference = this.#difference(await this.#list(this.#nodes[actor.node]!, true), doubts);
      matches = difference === undefined ? matches + 1 : 0;
      if (difference !== undefined && performance.now() > endMs) throw new Error(difference);
    }
    this.#forgetFrames(doubts);
  }

  #forgetFrames(doubts: Map<Twin, string[]>): void {
    for (const twin of this.#twins) {
      for (const key of received(twin.redis, String).invalidated) twin.doubted.delete(key);
      for (const key of doubts.get(twin) ?? []) twin.doubted.add(key);
      for (const frame of twin.redis.frames.splice(0)) this.seen.add(frame.replace(/\d+/g, "0"));
      twin.dkv.frames.length = 0;
      // The reply of WAIT is known by the ECHO before it.
      if (this.#fieldOf(twin, "cmd") === "wait" && this.#fieldOf(twin, "flags").includes("b"))
        for (const wire of [twin.redis, twin.dkv]) wire.frames.push("$replicas");
    }
  }

  /**
   * Returns the keys that dkv may invalidate in addition, by the client that is told. Those are the keys of a tracking client's
   * pipeline, transaction or script, and of its writes under NOLOOP.
   */
  #doubtsOf(actor: Twin, before: string, requests: readonly string[][]): Map<Twin, string[]> {
    const doubts = new Map<Twin, string[]>();
    const own = this.#history.filter((line) => line.startsWith(actor.name));
    const isSimple = requests.length === 1 && !/^(EXEC|EVAL|B)/.test(requests[0]![0]!);
    if (requests.length === 0 || (isSimple && !own.some((line) => line.includes("NOLOOP"))))
      return doubts;
    const words = /flags=\w*x/.test(before) ? own.join(" ").split(/[ ;]+/) : requests.flat();
    for (const line of [before, this.#clients.get(actor.redisId) ?? ""]) {
      const id = /redir=(\d+)/.exec(line)?.[1];
      const told = id === "0" ? actor : this.#twins.find(({ redisId }) => redisId === id);
      if (told !== undefined) doubts.set(told, words);
    }
    return doubts;
  }

  #difference(clients: Map<string, string>, doubts: Map<Twin, string[]>): string | undefined {
    for (const twin of this.#twins) {
      const lines = [this.#clients.get(twin.redisId), clients.get(twin.redisId)];
      const sides = [received(twin.redis, String), received(twin.dkv, this.#translate)];
      const isDue = (key: string) =>
        sides[0]!.invalidated.includes(key) || doubts.get(twin)?.includes(key) !== true;
      const [redis, dkv] = sides.map((side, at) => {
        const invalidated = side.invalidated.filter((key) => !twin.doubted.has(key) && isDue(key));
        return JSON.stringify({ ...(!twin.hasLeft && { ...side, invalidated }), line: lines[at] });
      });
      if (redis !== dkv) return `${twin.name}\nRedis: ${redis}\ndkv:   ${dkv}`;
    }
    return undefined;
  }
}
