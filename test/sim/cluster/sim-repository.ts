/**
 * The repository of a simulated cluster: one bucket in memory, and each node's way to it. Calls take their time in both
 * directions, so a put may arrive after its node has been deposed, or has crashed. Outages refuse calls, and lose replies.
 */

import { ObjectStoreError } from "../../../src/backup/objects/object-store.ts";
import { decodeJson, type SeenMark, seenSchema } from "../../../src/backup/repository/documents.ts";
import { unsealObject } from "../../../src/backup/repository/format.ts";
import { parseSeenName } from "../../../src/backup/repository/names.ts";
import { type HeldObject, MemoryObjects } from "../../support/memory-objects.ts";
import type { Fault } from "../faults.ts";
import type { Life } from "../process.ts";
import type { Scheduler } from "../scheduler.ts";

const SPIKE_SHARE = 0.02;
const SPIKE_FACTOR = 30;
/** Stands for all nodes. */
const ALL = "";

export interface StoredSeen extends SeenMark {
  readonly set: string;
  readonly node: string;
}

export class SimRepository {
  readonly bucket = new Map<string, HeldObject>();
  /** Every `seen` that was ever stored. */
  readonly seens: StoredSeen[] = [];
  hasDeleted = false;
  readonly #scheduler: Scheduler;
  readonly #delayMicros: number;
  readonly #outages = new Set<{ readonly node: string }>();

  /** `delayMicros`: each way of a call, on average. */
  constructor(scheduler: Scheduler, delayMicros: number) {
    this.#scheduler = scheduler;
    this.#delayMicros = delayMicros;
  }

  objectsFor(life: Life): MemoryObjects {
    const objects = new MemoryObjects(life.clock, this.bucket);
    const { random, name: node } = life;
    const delay = () =>
      random.exponential(this.#delayMicros * (random.chance(SPIKE_SHARE) ? SPIKE_FACTOR : 1));
    const failIfAway = () => {
      if ([...this.#outages].some((outage) => outage.node === ALL || outage.node === node))
        throw new ObjectStoreError("away", "the repository does not answer");
    };
    const reply = () => new Promise<void>((resolve) => life.after(delay(), "reply", resolve));
    objects.before = async () => {
      await new Promise<void>((resolve) => {
        if (life.isAlive) this.#scheduler.after(delay(), `${node} at the repository`, resolve);
      });
      try {
        failIfAway();
      } catch (error) {
        await reply();
        throw error;
      }
    };
    objects.after = async (call, name) => {
      if (call === "put") this.#notePut(node, name);
      if (call === "delete") this.hasDeleted = true;
      await reply();
      failIfAway();
    };
    return objects;
  }

  /** The repository is away for all nodes, or for one. */
  outage(nodes: readonly string[], weight: number): Fault {
    return {
      kind: "repository away",
      weight,
      begin: (random) => {
        const outage = { node: random.chance(0.5) ? ALL : random.pick(nodes) };
        this.#outages.add(outage);
        return () => void this.#outages.delete(outage);
      },
    };
  }

  #notePut(node: string, name: string): void {
    const line = parseSeenName(name);
    if (line === undefined) return;
    const content = unsealObject(name, this.bucket.get(name)!.bytes, undefined);
    this.seens.push({ ...decodeJson(seenSchema, name, content), set: line.set, node });
  }
}
