/**
 * Transactions over many keys and databases during a campaign in the plain mode. Each node has four clients:
 *
 *   two tellers   transfer between accounts (bank.ts), and read their sum. One has said READONLY, so a replica reads by itself
 *   producer      adds jobs to the queue of the next node (job-queue.ts), whose keys have different slots
 *   consumer      takes the jobs of this node's queue by BLMOVE without a timeout, so a lost wake-up shows
 *
 * No client may get a reply that only a sharded cluster gives.
 */
import type { SimRandom } from "../sim/random.ts";
import { JobQueue } from "../support/job-queue.ts";
import { Bank, type Send } from "./bank.ts";
import { RespSocket } from "./clients/resp-socket.ts";
import { isError } from "./counters.ts";
import type { LabNode } from "./target.ts";
import { DATABASES } from "./workload.ts";

export interface TransactionCounts {
  /** Transfers, by outcome. */
  readonly done: number;
  readonly refused: number;
  readonly unknown: number;
  readonly sums: number;
  readonly jobs: number;
}

/** Longer than any fault, and than the audit: a consumer that gave up would hide a lost wake-up. */
const TIMEOUT_MS = 120_000;
const AUDIT_MS_MAX = 60_000;
const PAUSE_MS = 150;
const FAULTS_SHOWN = 10;
const SELECT_QUEUES = ["SELECT", `${DATABASES.at(-1)}`];
/** A write in doubt. The callers take the end of the connection for that. */
const IN_DOUBT = /^-UNKNOWN the (command|write|primary) /;
/** A request that has lost two writers is answered with an error. */
const NEVER_TOLD =
  /^-(?:MOVED|CROSSSLOT|CLUSTERDOWN|READONLY|(?:ERR|UNKNOWN)(?! two (?:primaries|writers)| data on the disk)) /;

export class Transactions {
  readonly #nodes: readonly LabNode[];
  readonly #bank = new Bank();
  readonly #queues: readonly JobQueue[];
  readonly #faults: string[] = [];
  readonly #writers: Promise<void>[] = [];
  readonly #sockets = new Set<RespSocket>();
  #writes = true;
  #reads = true;

  constructor(nodes: readonly LabNode[], random: SimRandom) {
    this.#nodes = nodes;
    this.#queues = nodes.map(({ host }) => new JobQueue(host, "plain"));
    const writes = () => this.#writes;
    const reads = () => this.#reads;
    for (const [at, node] of nodes.entries()) {
      const [own, next] = [this.#queues[at]!, this.#queues[(at + 1) % nodes.length]!];
      const tell = async (send: Send): Promise<void> => {
        await this.#bank.transfer(send, random);
        await this.#bank.checkSum(send);
        await Bun.sleep(random.below(2 * PAUSE_MS));
      };
      this.#writers.push(
        this.#repeat(node, ["READWRITE"], writes, tell),
        this.#repeat(node, ["READONLY"], writes, tell),
        this.#repeat(node, SELECT_QUEUES, writes, (send) => produce(next, send)),
      );
      void this.#repeat(node, SELECT_QUEUES, reads, (send) => consume(own, send));
    }
  }

  get counts(): TransactionCounts {
    const { outcomes, sums } = this.#bank;
    const countOf = (outcome: string) => outcomes.filter((each) => each === outcome).length;
    return {
      ...{ done: countOf("done"), refused: countOf("refused"), unknown: countOf("unknown"), sums },
      jobs: this.#queues.reduce((sum, { delivered }) => sum + delivered.length, 0),
    };
  }

  /** Ends the clients, audits accounts and queues through every node, and returns the first faults. */
  async finish(): Promise<string[]> {
    this.#writes = false;
    await Promise.all(this.#writers);
    const deadline = performance.now() + AUDIT_MS_MAX;
    for (const [at, node] of this.#nodes.entries()) {
      let isDone = false;
      const isDue = () => !isDone && performance.now() < deadline;
      await this.#repeat(node, ["READWRITE"], isDue, async (send) => {
        isDone = await this.#audit(this.#queues[at]!, send);
        if (!isDone) await Bun.sleep(PAUSE_MS);
      });
      if (!isDone) this.#faults.push(`${node.host} does not answer, or its jobs are not taken`);
    }
    this.#reads = false;
    for (const socket of this.#sockets) socket.close();
    return [...new Set([...this.#faults, ...this.#bank.faults])].slice(0, FAULTS_SHOWN);
  }

  /** Returns false if something could not be read, or if jobs are still waiting. */
  async #audit(queue: JobQueue, send: Send): Promise<boolean> {
    const [selected, ...replies] = await send([SELECT_QUEUES, ...queue.audit]);
    const reply = replies.at(-1);
    if (selected !== "OK" || !Array.isArray(reply) || reply[0].length > 0) return false;
    this.#faults.push(...queue.faultsOf(reply));
    return (await this.#bank.checkSum(send)) && (await this.#bank.checkReceipts(send));
  }

  async #repeat(
    node: LabNode,
    greeting: readonly string[],
    continues: () => boolean,
    step: (send: Send) => Promise<void>,
  ): Promise<void> {
    while (continues()) {
      const socket = await RespSocket.open(node.address, TIMEOUT_MS).catch(() => undefined);
      if (socket !== undefined) {
        this.#sockets.add(socket);
        const send: Send = (commands) => this.#send(node, socket, commands);
        try {
          // A long script makes the node answer BUSY.
          const [greeted] = await send([greeting]);
          while (greeted === "OK" && continues()) await step(send);
        } catch (error) {
          if (!socket.isClosed) this.#faults.push(`a client of ${node.host}: ${error}`);
        }
        socket.close();
        this.#sockets.delete(socket);
      }
      await Bun.sleep(PAUSE_MS);
    }
  }

  async #send({ host }: LabNode, socket: RespSocket, commands: readonly (readonly string[])[]) {
    const replies = await Promise.all(commands.map((words) => socket.call(words)));
    if (replies.some((reply) => typeof reply === "string" && IN_DOUBT.test(reply))) {
      socket.close();
      throw new Error("a write is in doubt");
    }
    for (const [at, reply] of replies.entries())
      if (typeof reply === "string" && NEVER_TOLD.test(reply))
        this.#faults.push(`${host} answers ${commands[at]![0]} with ${reply}`);
    return replies;
  }
}

async function produce(queue: JobQueue, send: Send): Promise<void> {
  await queue.add(async (commands) =>
    Array.isArray((await send(commands)).at(-1)) ? "done" : "refused",
  );
  await Bun.sleep(PAUSE_MS);
}

async function consume(queue: JobQueue, send: Send): Promise<void> {
  queue.unknownTakes++;
  const reply = (await send([queue.take(0)]))[0]!;
  queue.unknownTakes--;
  if (isError(reply)) await Bun.sleep(PAUSE_MS);
  else queue.delivered.push(`${reply}`);
}
