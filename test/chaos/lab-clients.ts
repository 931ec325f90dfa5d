/** The client processes of a campaign, one a host: which clients they have, and what they report. */
import { join } from "node:path";
import type { ClientLine, ClientPlan, ClientShare } from "./client-process.ts";
import type { LabNetwork } from "./lab-network.ts";
import type { OperationRecord } from "./operation-record.ts";
import type { TargetName, TargetOptions } from "./target.ts";

const SCRIPT = join(import.meta.dirname, "client-process.ts");
const STOP_MS_MAX = 20_000;

export const CLIENT_HOSTS = ["east", "west"] as const;

/**
 * The raw clients hardly do anything but read: a client that writes to a writer that is cut off waits for its answer, and
 * then cannot see whether that writer shows old values. There are four, so that each set has one.
 */
const READER = { kind: "raw", lanes: 1, reads: 0.95, rereads: 0 } as const;
const WORKER = { reads: 0.3, rereads: 0.1 } as const;
const REREADER = { lanes: 1, reads: 0.5, rereads: 1 } as const;

/** Returns the clients of one host. Redis promises nothing to caches and to readers of replicas, so it gets none. */
export function clientsFor(
  options: Pick<TargetOptions, "mode" | "announcesPrimary"> & { readonly target: TargetName },
): ClientShare[] {
  const glide = options.announcesPrimary === true ? "GLIDE, any node" : "GLIDE";
  const clients: ClientShare[] = [
    ...[READER, READER, READER, READER],
    { kind: "ioredis", lanes: 4, ...WORKER },
    { kind: "node-redis", lanes: 2, ...WORKER },
    { kind: glide, lanes: 2, ...WORKER },
  ];
  if (options.target === "redis") return clients;
  // The first read fills the cache, and the second is served from it.
  clients.push({ kind: "node-redis, cache", ...REREADER, rereads: 2 });
  // The others need to be told which nodes are replicas.
  if (options.announcesPrimary === true) return clients;
  clients.push({ kind: "GLIDE, readFrom", ...REREADER });
  if (options.mode === "plain")
    return [...clients, { kind: "ioredis, Sentinel's replica", ...REREADER }];
  return [
    ...clients,
    { kind: "ioredis, scaleReads", ...REREADER },
    { kind: "ioredis, idle", ...REREADER, isIdle: true },
  ];
}

export type SharedPlan = Omit<ClientPlan, "firstLane" | "rate"> & {
  /** Steps a second of all clients together, at most. */
  readonly rate: number;
};

class ClientProcess {
  readonly #child: Bun.Subprocess<"pipe", "pipe", "inherit">;
  readonly #reading: Promise<void>;
  #onChecked: ((failures: readonly string[]) => void) | undefined = undefined;

  constructor(command: string[], onRecord: (record: OperationRecord) => void) {
    this.#child = Bun.spawn(command, { stdin: "pipe", stdout: "pipe", stderr: "inherit" });
    this.#reading = this.#read(onRecord);
  }

  async check(hasCaches: boolean): Promise<readonly string[]> {
    const checked = new Promise<readonly string[]>((resolve) => {
      this.#onChecked = resolve;
    });
    await this.#tell(hasCaches ? "check" : "wake");
    return await Promise.race([checked, this.#reading.then(() => ["clients have ended early"])]);
  }

  async stop(): Promise<number> {
    await this.#tell("stop");
    const late = setTimeout(() => this.#child.kill("SIGKILL"), STOP_MS_MAX);
    await this.#reading;
    clearTimeout(late);
    return await this.#child.exited;
  }

  async #tell(word: string): Promise<void> {
    this.#child.stdin.write(`${word}\n`);
    await this.#child.stdin.flush();
  }

  async #read(onRecord: (record: OperationRecord) => void): Promise<void> {
    const decoder = new TextDecoder();
    let rest = "";
    for await (const chunk of this.#child.stdout) {
      const texts = (rest + decoder.decode(chunk, { stream: true })).split("\n");
      rest = texts.pop()!;
      for (const line of texts.map((text) => JSON.parse(text) as ClientLine)) {
        if ("failures" in line) this.#onChecked?.(line.failures);
        else onRecord(line);
      }
    }
  }
}

export class LabClients {
  readonly #processes: readonly ClientProcess[];

  constructor(network: LabNetwork, plan: SharedPlan, onRecord: (record: OperationRecord) => void) {
    const lanes = plan.clients.reduce((sum, share) => sum + share.lanes, 0);
    const rate = plan.rate / (lanes * CLIENT_HOSTS.length);
    this.#processes = CLIENT_HOSTS.map((host, index) => {
      const firstLane = 1 + index * lanes;
      const own: ClientPlan = { ...plan, rate, firstLane, seed: plan.seed + index };
      const command = [...network.under(host), process.execPath, SCRIPT, JSON.stringify(own)];
      return new ClientProcess(command, onRecord);
    });
  }

  /** Lets the idle clients read. With `hasCaches`, waits until the caches equal the servers. Returns the failures. REQUIRES: the cluster is whole. */
  async check(hasCaches: boolean): Promise<string[]> {
    return (await Promise.all(this.#processes.map((each) => each.check(hasCaches)))).flat();
  }

  /** Resolves when the last operation has ended and all records are in. */
  async stop(): Promise<void> {
    const codes = await Promise.all(this.#processes.map((each) => each.stop()));
    if (codes.some((code) => code !== 0)) throw new Error(`clients ended with ${codes.join()}`);
  }
}
