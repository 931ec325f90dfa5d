/**
 * A process with clients on one host of the lab. Its only argument is a ClientPlan in JSON, and it prints a ClientLine a line.
 *
 *     "wake" comes in    idle clients read; it answers with no failures
 *     "check" comes in   the same, and caches have to equal the servers; it answers with its failures
 *     "stop" comes in    it ends once all operations have ended
 */
import type { ClusterMode } from "../../src/cluster/current-topology.ts";
import { SimRandom } from "../sim/random.ts";
import type { ReplyValue } from "../support/raw-connection.ts";
import { type ClientKind, openClient } from "./clients/client-kinds.ts";
import { type CallNotes, type ClusterClient, NotConnected } from "./clients/cluster-client.ts";
import { isRefusal } from "./clients/outcome.ts";
import type { Address } from "./clients/resp-socket.ts";
import type { OperationRecord } from "./operation-record.ts";
import { sharedMicros } from "./shared-clock.ts";
import { newerWordsOf, resultOf, type Step, Workload, wordsOf } from "./workload.ts";

export interface ClientShare {
  readonly kind: ClientKind;
  /** Users of the client, each of which does one operation after the other. A client with a cache has one. */
  readonly lanes: number;
  /** The share of reads in what they do. */
  readonly reads: number;
  /** The mean number of reads of a key right after its write. A replica or a cache is behind for only milliseconds. */
  readonly rereads: number;
  /** It works only during checks, so it is idle through every fault. */
  readonly isIdle?: boolean;
}

export interface ClientPlan {
  readonly seed: number;
  readonly mode: ClusterMode;
  /** Whether the servers know the commands of Redis 8.4. */
  readonly hasNewerCommands: boolean;
  readonly nodes: readonly Address[];
  readonly clients: readonly ClientShare[];
  /** Number of the first lane; every lane of a campaign has its own. */
  readonly firstLane: number;
  /** A lane uses one of these sets of hash tags, the next lane the next one. A client with one lane of a library uses the last. */
  readonly tagSets: readonly (readonly number[])[];
  /** Steps a second of one lane, at most. */
  readonly rate: number;
  readonly timeoutMs: number;
  /** Generations of keys are counted from here. */
  readonly startMicros: number;
  readonly generationMs: number;
}

export type ClientLine = OperationRecord | { readonly failures: readonly string[] };

/** A user would restart a program that has failed for so long: a client's connection may hang for minutes. Most faults are shorter. */
const FAILING_MS_MAX = 12_000;
/** Each write with an unknown outcome widens the search for an order, and some clients fail at once. */
const FAILED_WRITE_MS_MIN = 1000;
const IDLE_STEPS = 20;
/** An idle client stops early, so that a check does not take many timeouts. */
const IDLE_MS_MAX = 5000;
/** After a cut TCP waits up to as long again before it sends what was lost. */
const CONVERGENCE_MS_MAX = 40_000;
const CONVERGENCE_POLL_MS = 100;

const plan = JSON.parse(process.argv[2]!) as ClientPlan;
let isStopping = false;

function print(line: ClientLine): void {
  process.stdout.write(`${JSON.stringify(line)}\n`);
}

async function inTime<T>(reply: Promise<T>): Promise<T> {
  let timer: Timer | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error("no reply in time")), plan.timeoutMs);
  });
  try {
    return await Promise.race([reply, late]);
  } finally {
    clearTimeout(timer);
  }
}

/** A client that is made again when it does not get over a failure by itself. */
class SharedClient {
  readonly kind: ClientKind;
  readonly #random: SimRandom;
  #client: ClusterClient;
  #failingSinceMs: number | undefined = undefined;

  constructor(kind: ClientKind, random: SimRandom) {
    this.kind = kind;
    this.#random = random;
    this.#client = this.#make();
  }

  async call(step: Step, notes: CallNotes): Promise<ReplyValue> {
    const client = this.#client;
    const startMs = performance.now();
    try {
      const words = (plan.hasNewerCommands && newerWordsOf(step, plan.mode)) || wordsOf(step);
      const answer = await inTime(client.call(words, notes));
      this.#failingSinceMs = undefined;
      return answer;
    } catch (error) {
      this.#failingSinceMs ??= startMs;
      const isLong = performance.now() - this.#failingSinceMs >= FAILING_MS_MAX;
      if ((isLong || error instanceof NotConnected) && client === this.#client) this.#restart();
      throw error;
    }
  }

  /** Waits until each cached key has once been dropped, or has equalled the server's value. Returns the failures. */
  async converge(): Promise<string[]> {
    const deadline = performance.now() + CONVERGENCE_MS_MAX;
    let left: string[] | undefined;
    while (performance.now() < deadline) {
      const looking = this.#client.differingKeys?.() ?? Promise.resolve([]);
      const keys: string[] | undefined = await inTime(looking).catch(() => undefined);
      if (keys !== undefined) left = (left ?? keys).filter((key) => keys.includes(key));
      if (left?.length === 0) return [];
      await Bun.sleep(CONVERGENCE_POLL_MS);
    }
    return [`${this.kind} keeps old values: ${left?.join(", ") ?? "its server does not answer"}`];
  }

  close(): void {
    this.#client.close();
  }

  #restart(): void {
    this.#failingSinceMs = undefined;
    this.#client.close();
    this.#client = this.#make();
  }

  #make(): ClusterClient {
    const { nodes, mode, timeoutMs } = plan;
    const anyNode = () => this.#random.pick(nodes);
    return openClient(this.kind, mode, { nodes: this.#random.shuffle(nodes), anyNode, timeoutMs });
  }
}

class Lane {
  readonly share: ClientShare;
  readonly #client: SharedClient;
  readonly #number: number;
  readonly #random: SimRandom;
  readonly #workload: Workload;

  constructor(client: SharedClient, share: ClientShare, number: number, random: SimRandom) {
    this.share = share;
    this.#client = client;
    this.#number = number;
    this.#random = random;
    const isAlone = share.lanes === 1 && share.kind !== "raw";
    const tags = plan.tagSets.at(isAlone ? -1 : number % plan.tagSets.length)!;
    const { reads } = share;
    this.#workload = new Workload(random.fork("workload"), { client: number, tags, reads });
  }

  async run(): Promise<void> {
    while (!isStopping) {
      const startMs = performance.now();
      const isFailedWrite = await this.#step();
      const pauseMs = isFailedWrite
        ? FAILED_WRITE_MS_MIN
        : (2000 / plan.rate) * this.#random.unit();
      await Bun.sleep(Math.max(1, startMs + pauseMs - performance.now()));
    }
  }

  async wake(): Promise<void> {
    const deadline = performance.now() + IDLE_MS_MAX;
    for (let left = IDLE_STEPS; left > 0 && performance.now() < deadline; left--)
      await this.#step();
  }

  /** Returns true after a write with an unknown outcome. */
  async #step(): Promise<boolean> {
    const sinceStartMs = (sharedMicros() - plan.startMicros) / 1000;
    const step = this.#workload.next(Math.floor(sinceStartMs / plan.generationMs));
    const { outcome } = await this.#perform(step);
    if (step.call.kind === "get") return false;
    const rereadCount = outcome === "ok" ? Math.floor(this.share.rereads + this.#random.unit()) : 0;
    for (let i = 0; i < rereadCount; i++)
      await this.#perform({ key: step.key, call: { kind: "get" } });
    return outcome === "unknown";
  }

  async #perform(step: Step): Promise<OperationRecord> {
    const { kind } = this.share;
    const what = { ...step, client: this.#number, kind, callMicros: sharedMicros() };
    const onResend = () => {
      if (step.call.kind !== "get")
        print({ ...what, outcome: "unknown", isCopy: true, returnMicros: sharedMicros() });
    };
    const notes: CallNotes = { onResend, isCached: false, readonlyAt: undefined };
    let record: OperationRecord;
    try {
      const result = resultOf(step, await this.#client.call(step, notes));
      const { isCached, readonlyAt } = notes;
      record = {
        ...what,
        outcome: "ok",
        result,
        isCached,
        readonlyAt,
        returnMicros: sharedMicros(),
      };
    } catch (thrown) {
      const error = thrown instanceof Error ? thrown.message : String(thrown);
      const outcome = thrown instanceof NotConnected || isRefusal(error) ? "refused" : "unknown";
      record = { ...what, outcome, error, returnMicros: sharedMicros() };
    }
    print(record);
    return record;
  }
}

// What stock clients reject in the background concerns no operation: every operation has its own promise.
process.on("unhandledRejection", () => undefined);
process.on("uncaughtException", (error) => process.stderr.write(`${error.stack}\n`));

const random = new SimRandom(plan.seed);
const lanes: Lane[] = [];
const clients = plan.clients.map((share) => {
  const next = () => plan.firstLane + lanes.length;
  const client = new SharedClient(share.kind, random.fork(`${share.kind} ${next()}`));
  for (let i = 0; i < share.lanes; i++)
    lanes.push(new Lane(client, share, next(), random.fork(`lane ${next()}`)));
  return client;
});
const idle = lanes.filter(({ share }) => share.isIdle === true);
const running = lanes.filter((lane) => !idle.includes(lane)).map((lane) => lane.run());
for await (const line of console) {
  if (line === "stop") break;
  await Promise.all(idle.map((lane) => lane.wake()));
  const checked = line === "check" ? clients : [];
  print({ failures: (await Promise.all(checked.map((client) => client.converge()))).flat() });
}
isStopping = true;
await Promise.all(running);
for (const client of clients) client.close();
// Exiting would cut off what a pipe has not taken yet.
await new Promise((resolve) => process.stdout.write("", resolve));
process.exit(0);
