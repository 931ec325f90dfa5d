/**
 * Decides on keys that seemed to differ while the source may be written. Each round:
 *
 *   1. has the source track the keys,
 *   2. waits until the target has passed the source's offset,
 *   3. compares again.
 *
 * A key is equal as soon as one round finds it so. It differs if a round finds the same difference as the one before, and the
 * source has not reported a change since step 1. Comparing values alone would take a key that changes back and forth, such
 * as a lock, for unchanged. Where changes are not reported, as for a stream's groups, more rounds have to agree.
 */
import { sleep } from "../../base/clock.ts";
import type { NodeLink } from "../remote/node-link.ts";
import type { KeyPlace, RemoteKeyspace } from "../remote/remote-keyspace.ts";
import { openTracking } from "../remote/tracking.ts";
import type { CatchUp } from "./catch-up.ts";
import type { Difference, DifferenceKind } from "./difference.ts";

const ROUNDS_MAX = 6;
const UNTRACKED_REPEATS = 3;
const UNREPORTED: readonly DifferenceKind[] = ["group", "consumer", "pending entry"];
/** Before each round if the target shows no offset: time for whatever else copies to it, and for clocks that differ. */
const PAUSE_MS = 100;

export interface Suspect extends KeyPlace {
  difference: Difference;
}

export interface Verdicts {
  readonly different: Suspect[];
  /** With the reason. */
  readonly undecided: (readonly [Suspect, string])[];
}

export interface SecondLookParts {
  readonly source: RemoteKeyspace;
  readonly catchUp: CatchUp;
  /** Returns undefined if the key counts as equal. */
  compare(place: KeyPlace): Promise<Difference | undefined>;
}

export class SecondLook {
  readonly #parts: SecondLookParts;
  /** By the source's node; undefined if it refuses. */
  readonly #trackers = new Map<NodeLink, Promise<NodeLink | undefined>>();
  /** The keys that are tracked in this round and have not changed. */
  readonly #unchanged = new Set<string>();

  constructor(parts: SecondLookParts) {
    this.#parts = parts;
  }

  /** REQUIRES: one call at a time. */
  async judge(suspects: readonly Suspect[]): Promise<Verdicts> {
    const verdicts: Verdicts = { different: [], undecided: [] };
    let open = suspects.map((suspect) => ({ suspect, repeats: 0 }));
    let reason = "it keeps changing";
    for (let round = 0; round < ROUNDS_MAX && open.length > 0; round++) {
      const isTracked = await this.#track(open.map(({ suspect }) => suspect.key));
      const outcome = await this.#parts.catchUp.wait();
      if (outcome === "unrelated") await sleep(this.#parts.source.options.clock, PAUSE_MS);
      const found = await Promise.all(open.map(({ suspect }) => this.#parts.compare(suspect)));
      await this.#hearAll();
      open = open.filter((each, at) => {
        const { suspect } = each;
        const difference = found[at];
        if (difference === undefined) return false;
        const isSteady =
          outcome !== "behind" &&
          Bun.deepEquals(difference, suspect.difference) &&
          (!isTracked || this.#unchanged.has(suspect.key));
        each.repeats = isSteady ? each.repeats + 1 : 0;
        suspect.difference = difference;
        if (each.repeats < repeatsNeeded(difference, isTracked)) return true;
        if (difference.kind === "opaque")
          verdicts.undecided.push([suspect, "its value cannot be read"]);
        else verdicts.different.push(suspect);
        return false;
      });
      if (outcome !== "behind") continue;
      reason = "the target has not caught up";
      break;
    }
    for (const { suspect } of open) verdicts.undecided.push([suspect, reason]);
    return verdicts;
  }

  async close(): Promise<void> {
    for (const opened of await Promise.allSettled(this.#trackers.values()))
      if (opened.status === "fulfilled") opened.value?.client.close();
  }

  /** Returns false if a node refuses. Tracking knows no databases. */
  async #track(keys: readonly string[]): Promise<boolean> {
    this.#unchanged.clear();
    const tracked = keys.map(async (key) => {
      const tracker = await this.#trackerOf(this.#parts.source.nodeOf(key));
      this.#unchanged.add(key);
      return typeof (await tracker?.askOne("EXISTS", key)) === "number";
    });
    return !(await Promise.all(tracked)).includes(false);
  }

  /** A reply comes after the reports of all earlier changes. */
  async #hearAll(): Promise<void> {
    const trackers = await Promise.all(this.#trackers.values());
    await Promise.all(trackers.map((tracker) => tracker?.askOne("PING")));
  }

  #trackerOf(node: NodeLink): Promise<NodeLink | undefined> {
    let tracker = this.#trackers.get(node);
    if (tracker === undefined) {
      tracker = openTracking(this.#parts.source, node, [], (keys) => {
        if (keys === undefined) this.#unchanged.clear();
        for (const key of keys ?? []) this.#unchanged.delete(key);
      });
      this.#trackers.set(node, tracker);
    }
    return tracker;
  }
}

function repeatsNeeded({ kind }: Difference, isTracked: boolean): number {
  if (kind === "changing") return Number.POSITIVE_INFINITY;
  return isTracked && !UNREPORTED.includes(kind) ? 1 : UNTRACKED_REPEATS;
}
