/**
 * The three job queues, each with a producer and a worker from `programs/`. Both get these variables:
 *
 *     QUEUE_URL        the one address, with a database
 *     QUEUE_NOTES      the file to which they append `answered JOB`, `failed JOB ERROR` and `ran JOB`
 *     QUEUE_PAUSE_MS   the producer's pause between two jobs
 *     QUEUE_TUNED      if set, the timeouts are those that docs/clients.md advises
 *     QUEUE_STOP       a file; the producer ends when it exists
 *
 * A job is its name, such as job-0000001, which is readable on the wire and in dkv's log.
 */
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { LocalProcess } from "../../scripts/start/local-process.ts";
import type { Packages } from "./packages.ts";

const PROGRAMS = join(import.meta.dirname, "programs");

export interface QueueKind {
  readonly name: string;
  readonly database: number;
  /** The list from which its worker pops jobs; undefined if the worker moves them by a script. */
  readonly list: string | undefined;
  readonly producer: readonly string[];
  readonly worker: readonly string[];
}

export interface Notes {
  /** Jobs for which the call that enqueues has returned. */
  readonly answered: readonly string[];
  /** The errors of the calls that have raised one. */
  readonly failures: readonly string[];
  readonly runs: ReadonlyMap<string, number>;
}

export function queueKinds({ sidekiq, python }: Packages): QueueKind[] {
  const ruby = join(PROGRAMS, "sidekiq_jobs.rb");
  return [
    {
      name: "Sidekiq",
      database: 0,
      list: "queue:default",
      producer: ["ruby", "-W0", ruby],
      worker: ["ruby", "-W0", sidekiq, "--require", ruby],
    },
    {
      name: "Celery",
      database: 1,
      list: "celery",
      producer: [python, "celery_jobs.py"],
      worker: [python, "-m", "celery", "--app", "celery_jobs", "worker", "--concurrency", "2"],
    },
    {
      name: "BullMQ",
      database: 2,
      list: undefined,
      producer: ["node", "bullmq-jobs.mjs"],
      worker: ["node", "bullmq-jobs.mjs", "work"],
    },
  ];
}

/** The ports at which the two programs reach the one address. */
type Ports = Readonly<Record<"producer" | "worker", number>>;

export class RunningQueue {
  readonly kind: QueueKind;
  /** The status and last output of each worker that has exited by itself. */
  readonly exits: string[] = [];
  readonly #ports: Ports;
  readonly #files: string;
  readonly #environment: Record<string, string | undefined>;
  readonly #producer: LocalProcess;
  #worker: LocalProcess;

  constructor(
    kind: QueueKind,
    ports: Ports,
    directory: string,
    environment: Record<string, string>,
  ) {
    this.kind = kind;
    this.#ports = ports;
    this.#files = join(directory, kind.name);
    this.#environment = {
      ...process.env,
      ...environment,
      QUEUE_NOTES: `${this.#files}.notes`,
      QUEUE_STOP: `${this.#files}.stop`,
    };
    appendFileSync(`${this.#files}.notes`, "");
    this.#worker = this.#spawn("worker");
    this.#producer = this.#spawn("producer");
  }

  get isProducing(): boolean {
    return this.#producer.isRunning;
  }

  notes(): Notes {
    const answered: string[] = [];
    const failures: string[] = [];
    const runs = new Map<string, number>();
    for (const line of readFileSync(`${this.#files}.notes`, "utf8").split("\n")) {
      const [what, job = "", ...error] = line.split(" ");
      if (what === "answered") answered.push(job);
      if (what === "failed") failures.push(error.join(" "));
      if (what === "ran") runs.set(job, (runs.get(job) ?? 0) + 1);
    }
    return { answered, failures, runs };
  }

  /** Counts a worker that has exited and starts another one, as a supervisor would. */
  supervise(): void {
    if (this.#worker.isRunning) return;
    this.exits.push(`${this.#worker.howItEnded}: ${this.#worker.lastWords}`);
    this.#worker = this.#spawn("worker");
  }

  stopProducing(): void {
    writeFileSync(`${this.#files}.stop`, "");
  }

  /** Kills the process groups, since Celery's worker has children. */
  async kill(): Promise<void> {
    for (const child of [this.#producer, this.#worker]) {
      if (child.isRunning) process.kill(-child.pid, "SIGKILL");
      await child.exited();
    }
  }

  #spawn(role: "producer" | "worker"): LocalProcess {
    const child = new LocalProcess(`${this.#files}.${role}.log`);
    child.spawn(this.kind[role], {
      cwd: PROGRAMS,
      env: {
        ...this.#environment,
        QUEUE_URL: `redis://127.0.0.1:${this.#ports[role]}/${this.kind.database}`,
      },
      detached: true,
    });
    return child;
  }
}
