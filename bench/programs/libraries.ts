/**
 * Three programs, each with the library that its users take. npm installs the libraries when the benchmark runs.
 * Each operation checks its result, so a server cannot be fast by losing data.
 */
import { createRequire } from "node:module";
import { join } from "node:path";
import { filler } from "../commands/row.ts";
import { SetupError, Violation } from "../harness.ts";
import { BULLMQ } from "../scripts/workloads.ts";

const HOST = "127.0.0.1";
const IOREDIS = "ioredis@6.2.0";
const USERS_PER_CALLER = 100;
const JOB_TEXT = filler(2000);
const SESSION_TEXT = filler(1000);
const SESSION_MS = 3_600_000;
/** One of this many requests changes its session. */
const SAVE_INTERVAL = 5;

export interface RunningProgram {
  /** Runs a caller's operation number `turn`. Each caller runs one operation at a time. */
  operate(caller: number, turn: number): Promise<void>;
  close(): Promise<void>;
}

interface Program {
  /** Describes one operation. */
  readonly operation: string;
  readonly packages: readonly string[];
  /** REQUIRES: the server is empty. */
  open(load: NodeJS.Require, port: number, callers: number): Promise<RunningProgram>;
}

const userOf = (caller: number, turn: number) => `user:${caller}:${turn % USERS_PER_CALLER}`;
const earlierVisits = (turn: number) => Math.floor(turn / USERS_PER_CALLER);

const bullmq: Program = {
  operation: "a job of 2 KB is added, run and completed; the last 1,000 are kept",
  packages: [BULLMQ, IOREDIS],
  async open(load, port, callers) {
    type Job = { data: { caller: number; text: string } };
    const { Queue, Worker } = load("bullmq");
    const connection = { host: HOST, port };
    const queue = new Queue("mail", { connection });
    const worker = new Worker("mail", () => Promise.resolve("sent"), {
      connection,
      concurrency: callers,
    });
    const waiting: PromiseWithResolvers<string>[] = [];
    const fail = (error: Error) => {
      for (const { reject } of waiting) reject(error);
    };
    worker.on("completed", ({ data }: Job) => waiting[data.caller]!.resolve(data.text));
    worker.on("failed", (_: Job, error: Error) => fail(error));
    worker.on("error", fail);
    await worker.waitUntilReady();
    return {
      async operate(caller) {
        waiting[caller] = Promise.withResolvers();
        const added = queue.add("send", { caller, text: JOB_TEXT }, { removeOnComplete: 1000 });
        const [text] = await Promise.all([waiting[caller].promise, added]);
        if (text !== JOB_TEXT) throw new Violation("a job has arrived with other data");
      },
      async close() {
        await worker.close();
        await queue.close();
      },
    };
  },
};

/** Calls the store as express-session does. An HTTP server would take the cores from the measured server. */
const sessions: Program = {
  operation:
    "connect-redis reads a session of 1 KB, then renews it, or saves it in one of five requests",
  packages: ["connect-redis@11.0.0", "express-session@1.19.0", "redis@6.4.0"],
  async open(load, port) {
    const client = await load("redis")
      .createClient({ socket: { host: HOST, port } })
      .connect();
    // The package exports nothing to require(), but Bun can load its module by the path.
    const { RedisStore } = load("./node_modules/connect-redis/dist/connect-redis.js");
    const { Cookie } = load("express-session");
    const store = new RedisStore({ client });
    const savedTurns = new Map<string, number>();
    return {
      async operate(caller, turn) {
        const id = userOf(caller, turn);
        const found = await store.get(id);
        if (found?.turn !== savedTurns.get(id))
          throw new Violation(`the session of ${id} is not the last that was saved`);
        const session = { cookie: new Cookie({ maxAge: SESSION_MS }), turn, cart: SESSION_TEXT };
        if (found && (turn + earlierVisits(turn)) % SAVE_INTERVAL !== 0)
          await store.touch(id, session);
        else {
          await store.set(id, session);
          savedTurns.set(id, turn);
        }
      },
      close: () => client.close(),
    };
  },
};

const limiter: Program = {
  operation: "rate-limiter-flexible takes a point from a user's daily quota",
  packages: ["rate-limiter-flexible@11.10.0", IOREDIS],
  async open(load, port) {
    const { Redis } = load("ioredis");
    const { RateLimiterRedis } = load("rate-limiter-flexible");
    const storeClient = new Redis({ host: HOST, port, lazyConnect: true });
    await storeClient.connect();
    const quotas = new RateLimiterRedis({ storeClient, points: 1e9, duration: 86_400 });
    return {
      async operate(caller, turn) {
        const user = userOf(caller, turn);
        const { consumedPoints } = await quotas.consume(user);
        if (consumedPoints !== earlierVisits(turn) + 1)
          throw new Violation(`the limiter has miscounted the requests of ${user}`);
      },
      close: () => storeClient.quit(),
    };
  },
};

export const PROGRAMS: Readonly<Record<string, Program>> = { bullmq, sessions, limiter };

/** Installs the libraries of some programs in `directory`. Returns the function that loads them. */
export async function installLibraries(
  names: readonly string[],
  directory: string,
): Promise<NodeJS.Require> {
  const packages = [...new Set(names.flatMap((name) => PROGRAMS[name]!.packages))];
  const { exitCode, stderr } =
    await Bun.$`npm install --prefix ${directory} --prefer-offline --ignore-scripts --no-audit --no-fund ${packages}`
      .quiet()
      .nothrow();
  if (exitCode !== 0)
    throw new SetupError(
      `${stderr}npm cannot install ${packages.join(" ")}: choose other programs with --only`,
    );
  return createRequire(join(directory, "package.json"));
}
