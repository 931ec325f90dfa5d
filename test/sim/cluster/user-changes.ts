/**
 * Makes and deletes users at random nodes. Once a deletion is answered, no node that runs may admit that user.
 * Clocks whose rates differ too much break leases, so then nothing is checked.
 */
import { CommandError } from "../../../src/base/reply-errors.ts";
import type { UserLines } from "../../../src/execution/access/user-lines.ts";
import type { SimRandom } from "../random.ts";
import type { Scheduler } from "../scheduler.ts";
import type { ClusterNodes } from "./cluster-nodes.ts";

const LOOK_MICROS = 50_000;
const LOOKS_PER_CHANGE = 10;

export interface UserChangesOptions {
  readonly nodes: ClusterNodes;
  readonly scheduler: Scheduler;
  readonly random: SimRandom;
  readonly areClocksWild: boolean;
  goesOn(): boolean;
  count(what: string): void;
  onFailure(error: Error): void;
}

export class UserChanges {
  readonly #options: UserChangesOptions;
  readonly #deleted = new Set<string>();
  #looks = 0;

  constructor(options: UserChangesOptions) {
    this.#options = options;
  }

  start(): void {
    this.#look();
  }

  #look(): void {
    const { scheduler, goesOn } = this.#options;
    this.#check();
    if (++this.#looks % LOOKS_PER_CHANGE === 0) this.#change();
    if (goesOn()) scheduler.after(LOOK_MICROS, "users", () => this.#look());
  }

  #check(): void {
    const { nodes, areClocksWild, count, onFailure } = this.#options;
    for (const { name, users } of nodes.up) {
      const stale = [...users.lines.keys()].find((user) => this.#deleted.has(user));
      if (stale === undefined) continue;
      if (!users.lease.isCurrent) count("looks at a fenced node");
      else if (!areClocksWild) onFailure(new Error(`${name} admits the deleted user ${stale}`));
    }
  }

  /** Replaces the users that a node has by a new one. A name is never used again. */
  #change(): void {
    const { nodes, random, count, onFailure } = this.#options;
    if (nodes.up.length === 0) return;
    const { life, users } = random.pick(nodes.up);
    const names = [...users.lines.keys()].filter((name) => name !== "default");
    const added = `user-${this.#looks}`;
    const edit = (lines: UserLines) =>
      new Map([...lines].filter(([name]) => !names.includes(name))).set(added, "on nopass");
    const onDone = () => {
      for (const name of names) this.#deleted.add(name);
      count("changes of users");
      this.#check();
    };
    const onError = (error: Error) => error instanceof CommandError || onFailure(error);
    life.run("users change", () => void users.store.change(edit).then(onDone, onError));
  }
}
