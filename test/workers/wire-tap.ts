/**
 * A proxy between one library's programs and the cluster's address. It changes no byte, and records what became of each job on the wire.
 */
import { connect, createServer, type Server, type Socket } from "node:net";
import { ReplySplitter } from "../../src/resp/reply-splitter.ts";
import { freePort } from "../support/ports.ts";

const COMMAND_NAME = /^\*\d+\r\n\$\d+\r\n(\w+)/;
/** Commands by which the three queues enqueue a job, or put one back. */
const PUSHES = new Set(["LPUSH", "RPUSH", "EVAL", "EVALSHA"]);
/** Commands by which they fetch one. */
const FETCHES = new Set(["BRPOP", "EVAL", "EVALSHA"]);
const BLOCKING = new Set(["BRPOP", "BZPOPMIN"]);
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
  /** The oldest unanswered command of each connection that the library has ended, with the time for which it had waited. */
  readonly abandoned: { readonly name: string; readonly waitedMs: number }[] = [];
  /** Connections that the other side has ended. */
  cutCount = 0;
  /** The longest wait for the reply to a command that does not block. Its reader may reset it. */
  waitMsMax = 0;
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

  #watchEnd(
    client: Socket,
    server: Socket,
    waiting: readonly { name: string; sentMs: number }[],
  ): void {
    let hasEnded = false;
    const onEnd = (socket: Socket) => {
      if (hasEnded) return;
      hasEnded = true;
      const [oldest] = waiting;
      if (socket === server) this.cutCount++;
      else if (oldest !== undefined)
        this.abandoned.push({ name: oldest.name, waitedMs: Date.now() - oldest.sentMs });
    };
    // This runs after the request has been read.
    client.on("data", () => {
      hasEnded ||= waiting.at(-1)?.name === "QUIT";
    });
    for (const socket of [client, server])
      for (const event of ["end", "error"]) socket.on(event, () => onEnd(socket));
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
      if (!BLOCKING.has(request.name))
        this.waitMsMax = Math.max(this.waitMsMax, Date.now() - request.sentMs);
      if (request.name === "EXEC" && NIL.test(reply.toString("latin1", 0, 5)))
        for (const push of request.queued) count(pushes, push, -1);
      if (FETCHES.has(request.name)) count(this.deliveries, reply);
      if (request.name === "BRPOP") this.#notePop(request.sentMs, reply);
      const error = /^-([^\r]+)/.exec(reply.toString("latin1", 0, 60))?.[1];
      if (error !== undefined) this.errors.set(error, (this.errors.get(error) ?? 0) + 1);
    });
    this.#watchEnd(client, server, waiting);
    client.pipe(server).pipe(client);
    client.on("error", () => server.destroy());
    server.on("error", () => client.destroy());
    server.on("close", () => {
      for (const { name, sentMs } of waiting)
        if (name === "BRPOP") this.unansweredPops.push({ sentMs, endedMs: Date.now() });
    });
  }
}
