/**
 * A proxy between one queue's programs and HAProxy. It changes no byte, and records what became of each job on the wire.
 */
import { connect, createServer, type Server, type Socket } from "node:net";
import { ReplySplitter } from "../../src/resp/reply-splitter.ts";
import { freePort } from "../support/ports.ts";

const COMMAND_NAME = /^\*\d+\r\n\$\d+\r\n(\w+)/;
/** Commands by which the three queues enqueue a job, or put one back. */
const PUSHES = new Set(["LPUSH", "RPUSH", "EVAL", "EVALSHA"]);
/** Commands by which they fetch one. */
const FETCHES = new Set(["BRPOP", "EVAL", "EVALSHA"]);
const NIL = /^(\*-1|_)\r\n/;

/** A BRPOP, until its reply or the end of its connection. Times are milliseconds since the epoch. */
export interface Pop {
  readonly sentMs: number;
  readonly endedMs: number;
}

export interface Wire {
  /** How often the producer has sent each job. A transaction that EXEC answers with nil does not count. */
  readonly pushes: ReadonlyMap<string, number>;
  /** How often the worker has sent each job back to its queue. */
  readonly returns: ReadonlyMap<string, number>;
  /** How often a pop or a script has given each job to the worker. */
  readonly deliveries: ReadonlyMap<string, number>;
  /** The pop that first delivered each job. */
  readonly firstPops: ReadonlyMap<string, Pop>;
  readonly unansweredPops: readonly Pop[];
}

/** Returns the names of the jobs that occur in `bytes`. */
export function jobsIn(bytes: Buffer): Set<string> {
  return new Set(bytes.toString("latin1").match(/job-\d{7}/g));
}

function count(counts: Map<string, number>, message: Buffer, step = 1): void {
  for (const job of jobsIn(message)) counts.set(job, (counts.get(job) ?? 0) + step);
}

/** Calls `onMessage` with each whole request or reply that `socket` receives. */
function readMessages(socket: Socket, onMessage: (message: Buffer) => void): void {
  const splitter = new ReplySplitter(onMessage);
  socket.on("data", (chunk: Buffer) => splitter.push(chunk));
}

export class WireTap implements Wire {
  readonly ports = { producer: freePort(), worker: freePort() };
  readonly pushes = new Map<string, number>();
  readonly returns = new Map<string, number>();
  readonly deliveries = new Map<string, number>();
  readonly firstPops = new Map<string, Pop>();
  readonly unansweredPops: Pop[] = [];
  /** The error replies by their beginning. */
  readonly errors = new Map<string, number>();
  readonly #servers: Server[];

  constructor(targetPort: number) {
    const listen = (port: number, pushes: Map<string, number>) =>
      createServer({ noDelay: true }, (client) => {
        const server = connect({ host: "127.0.0.1", port: targetPort, noDelay: true });
        this.#relay(client, server, pushes);
      }).listen(port, "127.0.0.1");
    this.#servers = [
      listen(this.ports.producer, this.pushes),
      listen(this.ports.worker, this.returns),
    ];
  }

  close(): void {
    for (const server of this.#servers) server.close();
  }

  #notePop(sentMs: number, reply: Buffer): void {
    for (const job of jobsIn(reply))
      if (!this.firstPops.has(job)) this.firstPops.set(job, { sentMs, endedMs: Date.now() });
  }

  #relay(client: Socket, server: Socket, pushes: Map<string, number>): void {
    const waiting: { name: string; sentMs: number; queued: Buffer[] }[] = [];
    /** The pushes since the last MULTI. */
    let queued: Buffer[] = [];
    readMessages(client, (request) => {
      const name = COMMAND_NAME.exec(request.toString("latin1"))?.[1]?.toUpperCase() ?? "";
      if (name === "MULTI") queued = [];
      waiting.push({ name, sentMs: Date.now(), queued });
      if (!PUSHES.has(name)) return;
      count(pushes, request);
      queued.push(request);
    });
    readMessages(server, (reply) => {
      // Celery's events and heartbeats are messages to subscribers, which answer no request.
      const request = waiting.shift();
      if (request === undefined) return;
      if (request.name === "EXEC" && NIL.test(reply.toString("latin1", 0, 5)))
        for (const push of request.queued) count(pushes, push, -1);
      if (FETCHES.has(request.name)) count(this.deliveries, reply);
      if (request.name === "BRPOP") this.#notePop(request.sentMs, reply);
      const error = /^-([^\r]+)/.exec(reply.toString("latin1", 0, 60))?.[1];
      if (error !== undefined) this.errors.set(error, (this.errors.get(error) ?? 0) + 1);
    });
    client.pipe(server).pipe(client);
    client.on("error", () => server.destroy());
    server.on("error", () => client.destroy());
    server.on("close", () => {
      for (const { name, sentMs } of waiting)
        if (name === "BRPOP") this.unansweredPops.push({ sentMs, endedMs: Date.now() });
    });
  }
}
