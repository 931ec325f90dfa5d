/**
 * A job queue made of all four kinds of collections, and the record of what its clients were told. The simulator and chaos
 * both use it.
 *
 *     add:  MULTI, RPUSH waiting, HSET data, SADD ids, ZADD order, EXEC          take:  BLMOVE waiting taken
 *
 * No command removes a job, so the final state shows every one that was lost, doubled, torn or delivered twice.
 */
import type { ClusterMode } from "../../src/cluster/current-topology.ts";
import type { ReplyValue } from "./raw-connection.ts";

type Command = readonly string[];
export type AddOutcome = "done" | "refused" | "unknown";

/** Long enough for a few dozen jobs to outgrow one page. */
const JOB_BYTES = 150;

export class JobQueue {
  /** The hash tag of its keys. In a plain cluster it is only a part of their names, so that their slots differ. */
  readonly tag: string;
  readonly #suffix: string;
  readonly #added = new Map<string, AddOutcome>();
  readonly delivered: string[] = [];
  /** Takes that have no known outcome. */
  unknownTakes = 0;

  constructor(tag: string, mode: ClusterMode = "sharded") {
    this.tag = tag;
    this.#suffix = mode === "plain" ? `:${tag}` : `{${tag}}`;
  }

  key(name: "waiting" | "taken" | "data" | "ids" | "order"): string {
    return name + this.#suffix;
  }

  /** Adds a job by `send`, which says what EXEC has answered. */
  async add(send: (commands: Command[]) => Promise<AddOutcome>): Promise<void> {
    const number = `${this.#added.size}`;
    const job = number.padEnd(JOB_BYTES, ".");
    this.#added.set(job, "unknown");
    const outcome = await send([
      ["MULTI"],
      ["RPUSH", this.key("waiting"), job],
      ["HSET", this.key("data"), number, job],
      ["SADD", this.key("ids"), job],
      ["ZADD", this.key("order"), number, job],
      ["EXEC"],
    ]);
    this.#added.set(job, outcome);
  }

  take(seconds: number): Command {
    return ["BLMOVE", this.key("waiting"), this.key("taken"), "LEFT", "RIGHT", `${seconds}`];
  }

  /** A transaction whose reply faultsOf() judges. */
  get audit(): Command[] {
    return [
      ["MULTI"],
      ["LRANGE", this.key("waiting"), "0", "-1"],
      ["LRANGE", this.key("taken"), "0", "-1"],
      ["HVALS", this.key("data")],
      ["SMEMBERS", this.key("ids")],
      ["ZRANGE", this.key("order"), "0", "-1"],
      ["EXEC"],
    ];
  }

  faultsOf(reply: ReplyValue): string[] {
    const [waiting, taken, ...others] = reply as [string[], string[], ...string[][]];
    const jobs = [...waiting, ...taken].sort();
    const present = new Set(jobs);
    const faults: string[] = [];
    if (others.some((each) => each.toSorted().join() !== jobs.join()))
      faults.push("its collections hold different jobs");
    for (const [job, outcome] of this.#added)
      if (outcome !== "unknown" && present.has(job) !== (outcome === "done"))
        faults.push(`job ${Number.parseInt(job, 10)} was ${outcome}, and the lists disagree`);
    const undelivered = new Set(taken);
    for (const job of this.delivered)
      if (!undelivered.delete(job))
        faults.push(
          `job ${Number.parseInt(job, 10)} was delivered twice, or is not among the taken`,
        );
    if (undelivered.size > this.unknownTakes)
      faults.push(`${undelivered.size - this.unknownTakes} jobs were taken for no client`);
    return faults.map((fault) => `queue ${this.tag}: ${fault}`);
  }
}
