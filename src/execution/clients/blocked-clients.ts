/**
 * Clients that wait for elements of lists and sorted sets (BLPOP and its like). Their sessions are parked, and their
 * commands run again when a key has been written:
 *
 *     command ─► finds nothing: ElementsMissing ─► wait() ◄──────── finds nothing: keeps its place ────┐
 *                                                    │                                                 │
 *     another command ─► touch(key) ─► has ended ─► serve(): for each such key, the longest wait first ┴─► reply
 *
 * So an element goes to a waiting client before the next command of any client runs. If the waiting command needs something
 * else first, such as a block from disk, the client keeps its turn: clients that began to wait later are served after it.
 *
 * A client of another node has a stand-in in the queue (routing/remote-waits.ts). It keeps its turn in the same way, until the
 * other node has sent the command again.
 */

import type { Clock, Timer } from "../../base/clock.ts";
import { counted, countWork } from "../../base/progress.ts";
import { databaseOfQualified, keyOfQualified, qualifiedKey } from "../../base/slots/database.ts";
import type { Client, UnblockOutcome } from "../client.ts";
import type { Statistics } from "../statistics/statistics.ts";
import type { ElementsMissing, ResolvedArguments } from "./elements-missing.ts";

export const UNBLOCKED = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
/** Longer timeouts than a timer can hold are none. */
const TIMER_MS_MAX = 2 ** 31 - 1;
/** How often a wait whose retry is due checks whether it has become the first of its group. */
const STANDBY_MS = 200;

/** The parts of a wait that stay the same when it goes on at another node. */
export interface WaitTerms {
  /** On the monotonic clock; infinite if there is no timeout. */
  readonly deadlineMs: number;
  readonly resolved: ResolvedArguments;
}

export function deadlineAfter(clock: Clock, timeoutMs: number): number {
  const isTimed = timeoutMs > 0 && timeoutMs < TIMER_MS_MAX;
  return isTimed ? clock.monotonicMs() + timeoutMs : Number.POSITIVE_INFINITY;
}

function namesOf(database: number, keys: readonly string[]): Set<string> {
  const names = new Set<string>();
  for (const key of keys) {
    countWork(1);
    names.add(qualifiedKey(database, key));
  }
  return names;
}

interface Place {
  readonly keys: ReadonlySet<string>;
  /** ElementsMissing.passesOn of the last run. */
  passesOn: boolean;
  readonly group: ElementsMissing["group"];
  /** Whether the command is about to run by itself. */
  isAwake: boolean;
  /** For ElementsMissing.retryMs of the last run. */
  retry: Timer | undefined;
}

interface Wait extends Place, WaitTerms {
  readonly client: Client;
  readonly timer: Timer | undefined;
  /** Lets the session go on. */
  parked: PromiseWithResolvers<void>;
  /** The key that its command is to take elements from in this run; undefined: any of them. */
  servedKey: string | undefined;
}

/** Keeps the place of another node's client. */
export interface StandIn extends Place {
  readonly client: undefined;
  /** False for a command that takes nothing away: the clients behind it need not wait for it. */
  readonly isWrite: boolean;
  /** The number of the last write that the command has seen. */
  seenWrite: number;
  onTurn(): void;
}

/** The clients that wait for one key, the longest wait first. */
class Queue extends Set<Wait | StandIn> {
  /** The number of the key's last write. */
  lastWrite = 0;
  /** True if it stands for all keys that one client alone waits for. A queue for each of a million keys makes collections long. */
  isShared = false;
}

export class BlockedClients {
  readonly #clock: Clock;
  readonly #statistics: Statistics;
  readonly #waits = new Map<Client, Wait>();
  readonly #queues = new Map<string, Queue>();
  #standIns = 0;
  /** Numbers the writes of keys that have a queue. */
  #writes = 0;
  /** Keys with a queue that have been written, in the order in which they were. */
  readonly #written = new Set<string>();
  #awake = 0;
  /** Whether finish() and serve() have something to do after the command that has run. Hot: read after each command. */
  isDue = false;

  constructor(clock: Clock, statistics: Statistics) {
    this.#clock = clock;
    this.#statistics = statistics;
  }

  get count(): number {
    return this.#waits.size + this.#standIns;
  }

  /** The number of keys that clients wait for. */
  get keyCount(): number {
    return this.#queues.size;
  }

  isWaiting(client: Client): boolean {
    return this.#waits.has(client) || client.routing?.peerWait?.hasWaited === true;
  }

  /** ElementsMissing.resolved of the first run of the client's command; empty during that run. */
  resolvedOf(client: Client): ResolvedArguments {
    return this.#waits.get(client)?.resolved ?? [];
  }

  /** The key that the client's command is to take elements from; undefined: any of its keys. */
  servedKeyOf(client: Client): string | undefined {
    const name = this.#waits.get(client)?.servedKey;
    return name === undefined ? undefined : keyOfQualified(name);
  }

  /** The client's command has found nothing. Returns what its session waits for before the command runs again. */
  wait(client: Client, missing: ElementsMissing): Promise<void> {
    const known = this.#waits.get(client);
    if (known !== undefined) {
      known.passesOn = missing.passesOn;
      this.#retryAfter(known, missing.retryMs);
      if (known.isAwake) {
        this.#sleep(known);
        known.parked = Promise.withResolvers();
      }
      return known.parked.promise;
    }
    const { timeoutMs, resolved } = missing;
    const deadlineMs = deadlineAfter(this.#clock, timeoutMs);
    const wait: Wait = {
      client,
      keys: namesOf(client.database, missing.keys),
      deadlineMs,
      resolved,
      timer: Number.isFinite(deadlineMs)
        ? this.#clock.after(timeoutMs, () => this.#answer(wait, "timeout"))
        : undefined,
      parked: Promise.withResolvers(),
      servedKey: undefined,
      passesOn: false,
      group: missing.group,
      isAwake: false,
      retry: undefined,
    };
    this.#retryAfter(wait, missing.retryMs);
    this.#waits.set(client, wait);
    this.#enqueue(wait);
    client.unblock = (outcome) => this.#answer(wait, outcome);
    if (client.hasEnded) client.unblock("timeout");
    return wait.parked.promise;
  }

  /** Ends the client's wait here without a reply. Returns its terms, or undefined if the client does not wait. */
  handOver(client: Client): WaitTerms | undefined {
    const wait = this.#waits.get(client);
    this.finish(client);
    return wait;
  }

  /** Queues a client of another node. `onTurn` is called when its command should run again. */
  addStandIn(
    { keys, passesOn, group, retryMs }: ElementsMissing,
    database: number,
    isWrite: boolean,
    onTurn: () => void,
  ): StandIn {
    const standIn: StandIn = {
      client: undefined,
      keys: namesOf(database, keys),
      passesOn,
      group,
      isAwake: false,
      isWrite,
      seenWrite: this.#writes,
      onTurn,
      retry: undefined,
    };
    this.#retryAfter(standIn, retryMs);
    this.#standIns++;
    this.#enqueue(standIn);
    return standIn;
  }

  /** Called when the stand-in's command has found nothing again. */
  keepStandIn(standIn: StandIn, { passesOn, retryMs }: ElementsMissing): void {
    this.#retryAfter(standIn, retryMs);
    standIn.passesOn = passesOn;
    standIn.seenWrite = this.#writes;
    if (standIn.isAwake) this.#sleep(standIn);
  }

  removeStandIn(standIn: StandIn): void {
    const { keys, isAwake, isWrite } = standIn;
    this.#standIns--;
    this.#dequeue(standIn);
    if (isAwake && isWrite) this.#wakeNext(keys);
  }

  /** The key bytes[start, end) was written. */
  touch(bytes: Uint8Array, start: number, end: number, database: number): void {
    if (this.#queues.size === 0) return;
    const key = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString(
      "latin1",
      start,
      end,
    );
    const name = qualifiedKey(database, key);
    this.#touchName(name, this.#ownQueueOf(name));
  }

  /** Any key of the database may have changed. */
  touchDatabase(database: number): void {
    for (const [name, queue] of this.#queues)
      if (databaseOfQualified(name) === database) this.#touchName(name, queue);
  }

  /** All keys were deleted: a client that waits in a consumer group gets an error. */
  touchAll(): void {
    for (const [name, queue] of this.#queues) this.#touchName(name, queue);
  }

  #touchName(key: string, queue: Queue | undefined): void {
    countWork(1);
    if (queue === undefined) return;
    queue.lastWrite = ++this.#writes;
    this.#note(key);
  }

  /** The client's command has run to its end: it waits no more. */
  finish(client: Client): void {
    const wait = this.#waits.get(client);
    if (wait !== undefined) this.#forget(wait);
  }

  /**
   * Serves the clients that wait for keys which have been written. `run` runs a client's command: undefined if it has been
   * answered, otherwise what it waits for.
   */
  serve(run: (client: Client) => Promise<void> | undefined): void {
    // What a command writes meanwhile comes last.
    for (const key of this.#written) {
      countWork(1);
      this.#written.delete(key);
      const queue = this.#queues.get(key);
      if (queue !== undefined) this.#serveQueue(queue, key, run);
    }
    this.isDue = this.#awake > 0;
  }

  #serveQueue(queue: Queue, key: string, run: (client: Client) => Promise<void> | undefined): void {
    let idleGroups: Set<string | undefined> | undefined;
    for (const wait of queue) {
      if (idleGroups?.has(wait.group)) continue;
      const goesOn =
        wait.client === undefined ? this.#serveStandIn(wait, queue) : this.#serve(wait, key, run);
      if (!goesOn) return;
      if (wait.group === undefined || !queue.has(wait) || wait.client?.isClosing) continue;
      idleGroups ??= new Set();
      idleGroups.add(wait.group);
    }
  }

  /** Called once a second. The store removes keys by itself, and no command may follow that would serve their clients. */
  wakeWritten(): void {
    this.#wakeNext(this.#written);
  }

  /** Runs the commands again whose slot has a new owner: they go on waiting there, or get MOVED. */
  wakeElsewhere(isHere: (key: string) => boolean): void {
    for (const wait of this.#waits.values()) {
      const [key] = wait.keys;
      if (!isHere(key!)) this.#wake(wait);
    }
  }

  /** Returns false if the next clients find nothing at the key, or have to wait for this one. */
  #serve(wait: Wait, key: string, run: (client: Client) => Promise<void> | undefined): boolean {
    const { client, parked } = wait;
    if (wait.isAwake) return false;
    // The client has gone, or will: it gets no elements.
    if (client.hasLeft) this.#answer(wait, "timeout");
    if (client.isClosing) return true;
    wait.servedKey = key;
    const writtenCount = this.#written.size;
    const reason = run(client);
    wait.servedKey = undefined;
    if (reason === undefined) {
      this.#forget(wait);
      parked.resolve();
      return true;
    }
    // The unit was taken back, with its removals of expired keys. To serve these keys again would never end.
    if (this.#written.size > writtenCount)
      for (const name of [...this.#written].slice(writtenCount)) this.#written.delete(name);
    if (reason === parked.promise) return wait.passesOn;
    this.#wake(wait, reason);
    return false;
  }

  /** As #serve(). */
  #serveStandIn(standIn: StandIn, { lastWrite }: Queue): boolean {
    if (standIn.seenWrite < lastWrite) this.#wake(standIn);
    return standIn.isAwake ? !standIn.isWrite : standIn.passesOn;
  }

  #retryAfter(wait: Wait | StandIn, ms: number | undefined): void {
    if (ms === undefined) return;
    wait.retry?.cancel();
    wait.retry = this.#clock.after(ms, () => {
      if (this.#isFirstOfGroup(wait)) this.#wake(wait);
      else this.#retryAfter(wait, STANDBY_MS);
    });
  }

  /** One client looks for its whole group. If it finds something it writes the key, and that serves the others. */
  #isFirstOfGroup(wait: Wait | StandIn): boolean {
    return wait.keys.values().some(
      (key) =>
        this.#queues
          .get(key)!
          .values()
          .find(({ group }) => group === wait.group) === wait,
    );
  }

  /** The session runs the command once `reason` has resolved. */
  #wake(wait: Wait | StandIn, reason?: Promise<void>): void {
    if (wait.isAwake) return;
    wait.isAwake = true;
    this.#awake++;
    this.isDue = true;
    if (wait.client === undefined) wait.onTurn();
    else wait.parked.resolve(reason);
  }

  /** The session has run the command, or will not: the next clients have their turn. */
  #sleep(wait: Place): void {
    wait.isAwake = false;
    this.#awake--;
    for (const key of counted(wait.keys)) if (this.#queues.has(key)) this.#note(key);
  }

  #note(key: string): void {
    countWork(1);
    this.#written.add(key);
    this.isDue = true;
  }

  #forget(wait: Wait): void {
    const { client, timer } = wait;
    timer?.cancel();
    client.unblock = undefined;
    this.#waits.delete(client);
    this.#dequeue(wait);
  }

  #enqueue(wait: Wait | StandIn): void {
    const alone = new Queue().add(wait);
    alone.isShared = wait.keys.size > 1;
    for (const key of wait.keys) {
      countWork(1);
      this.#queues.set(key, this.#ownQueueOf(key)?.add(wait) ?? alone);
    }
  }

  /** Returns the key's queue for a change that concerns no other key. */
  #ownQueueOf(key: string): Queue | undefined {
    const queue = this.#queues.get(key);
    if (queue?.isShared !== true) return queue;
    const own = new Queue(queue);
    own.lastWrite = queue.lastWrite;
    this.#queues.set(key, own);
    return own;
  }

  #dequeue(wait: Wait | StandIn): void {
    wait.retry?.cancel();
    for (const key of wait.keys) {
      countWork(1);
      const queue = this.#queues.get(key)!;
      queue.delete(wait);
      if (queue.size === 0) this.#queues.delete(key);
    }
    if (wait.isAwake) this.#sleep(wait);
  }

  /** Ends the wait without elements. */
  #answer(wait: Wait, outcome: UnblockOutcome): void {
    // The wait goes on at the next writer: wakeElsewhere().
    if (outcome === "role") return;
    const { client, keys, isAwake } = wait;
    this.#forget(wait);
    client.work.abandon();
    if (client.hasLeft) {
      client.dropParked();
    } else {
      this.#count(client, outcome);
      client.answerParked((reply) => {
        if (outcome === "error") reply.error(UNBLOCKED);
        else reply.nullArray();
      });
    }
    wait.parked.resolve();
    if (isAwake) this.#wakeNext(keys);
  }

  #count({ lastCommand }: Client, outcome: UnblockOutcome): void {
    const { id } = lastCommand!;
    this.#statistics.beginCall(id, true);
    if (outcome === "timeout") return;
    this.#statistics.failed[id]!++;
    this.#statistics.countError(UNBLOCKED);
  }

  /** Clients that had to wait for this one go on at once: no other command may come that would serve them. */
  #wakeNext(keys: ReadonlySet<string>): void {
    for (const key of keys) {
      countWork(1);
      for (const next of this.#queues.get(key) ?? []) {
        this.#wake(next);
        if (next.client !== undefined || next.isWrite) break;
      }
    }
  }
}
