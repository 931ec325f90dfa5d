/**
 * Users during a campaign. `default` loses one command, so that all forwarded commands carry their user. One client makes and
 * deletes users at any node. Each node has a client that tries to log in as those whose deletion was answered.
 */
import type { SimRandom } from "../sim/random.ts";
import { until } from "../support/dkv-cluster.ts";
import { ask } from "./clients/resp-socket.ts";
import type { LabNode } from "./target.ts";

/** Longer than a change waits for a node that is cut off. */
const TIMEOUT_MS = 10_000;
const PAUSE_MS = 100;
/** A node that is behind still has one of the last users. */
const TRIED_MAX = 3;

export class UserChanges {
  readonly #nodes: readonly LabNode[];
  readonly #random: SimRandom;
  readonly #deleted: string[] = [];
  readonly #faults = new Set<string>();
  readonly #clients: readonly Promise<void>[];
  #refusals = 0;
  #isStopped = false;

  private constructor(nodes: readonly LabNode[], random: SimRandom) {
    this.#nodes = nodes;
    this.#random = random;
    this.#clients = [this.#change(), ...nodes.map((node) => this.#logIn(node))];
  }

  static async start(nodes: readonly LabNode[], random: SimRandom): Promise<UserChanges> {
    const words = ["ACL", "SETUSER", "default", "-latency"];
    await until("default is restricted", async () => (await tell(nodes[0]!, words)) === "OK");
    return new UserChanges(nodes, random);
  }

  /** Returns what was wrong. */
  async finish(say: (line: string) => void): Promise<string[]> {
    this.#isStopped = true;
    await Promise.all(this.#clients);
    say(`${this.#deleted.length} users deleted, ${this.#refusals} of their logins refused`);
    return this.#refusals === 0 ? ["no deleted user was tried"] : [...this.#faults];
  }

  /** Makes several users, then deletes them all. */
  async #change(): Promise<void> {
    const living: string[] = [];
    for (let serial = 0; !this.#isStopped; serial++) {
      const node = this.#random.pick(this.#nodes);
      const name = `user-${serial}`;
      if (living.length < TRIED_MAX) {
        if ((await tell(node, ["ACL", "SETUSER", name, "on", "nopass"])) === "OK")
          living.push(name);
      } else if (typeof (await tell(node, ["ACL", "DELUSER", ...living])) === "number") {
        this.#deleted.push(...living.splice(0));
      }
      await Bun.sleep(PAUSE_MS);
    }
  }

  async #logIn(node: LabNode): Promise<void> {
    while (!this.#isStopped) {
      const names = this.#deleted.slice(-TRIED_MAX);
      const replies = await Promise.all(names.map((name) => tell(node, ["AUTH", name, "-"])));
      for (const [at, reply] of replies.entries()) {
        if (reply === "OK") this.#faults.add(`${node.host} admits the deleted user ${names[at]}`);
        else if (reply !== undefined) this.#refusals++;
      }
      await Bun.sleep(PAUSE_MS);
    }
  }
}

/** Returns undefined if the node does not answer. */
function tell({ address }: LabNode, words: readonly string[]) {
  return ask(address, words, TIMEOUT_MS).catch(() => undefined);
}
