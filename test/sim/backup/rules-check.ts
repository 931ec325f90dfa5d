/**
 * Checks the rules of a repository (src/backup/repository/format.ts) from outside, as a restore and verify see it:
 *
 *   rule 1   a moment that has been restorable gives the same writes, as long as it can be restored
 *   rule 2   the last moment of the whole cluster never goes back, and its restore has the right values
 *   rule 3   if verify succeeds, a restore does; and verify calls nothing damage that prune has done
 *   kept     each set has the moments that it has stored within backup-keep, less two hours
 */
import { BackupRun } from "../../../src/app/backup/backup-run.ts";
import { verifyBackup } from "../../../src/app/backup/backup-verify.ts";
import { readCatalog, spanAt } from "../../../src/backup/repository/catalog.ts";
import { RepositoryError } from "../../../src/backup/repository/format.ts";
import { SERVER_SET } from "../../../src/backup/repository/names.ts";
import type { Repository } from "../../../src/backup/repository/repository.ts";
import {
  type ClusterPlan,
  type CutSet,
  planCluster,
  readClusterSpans,
} from "../../../src/backup/restore/cluster-plan.ts";
import { withCutStore } from "../../../src/backup/restore/cluster-slots.ts";
import { RestoreError } from "../../../src/backup/restore/restore-error.ts";
import { restoreSet } from "../../../src/backup/restore/restore-set.ts";
import { SystemProcessMemory } from "../../../src/base/memory/process-memory.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { TracedFileSystem } from "../../support/traced-file-system.ts";
import type { SimRandom } from "../random.ts";
import { type ArchivedSet, HISTORY, type SetWrite } from "./archived-set.ts";

const CLOCK_COST_MS = 2 * 3_600_000;
/** After each step, so many of the newest moments are planned again, and as many others. */
const SAMPLES = 2;

export interface CheckedWorld {
  readonly repository: Repository;
  readonly sets: readonly ArchivedSet[];
  readonly random: SimRandom;
  /** The writes of the log that each line is of, by set and line. */
  readonly lines: ReadonlyMap<string, readonly SetWrite[]>;
  count(what: string): void;
}

export class RulesCheck {
  /** True once a full repository has refused the mark of a hole. Verify reports that hole until the next prune. */
  mayLackMark = false;
  readonly #world: CheckedWorld;
  readonly #moments: { readonly atMs: number; readonly values: string }[] = [];
  /** The ends that each set has had, with a true time before they were stored. */
  #ends: { readonly set: string; readonly untilMs: number; readonly sinceMs: number }[] = [];
  readonly #lastEnds = new Map<string, number>();
  #sharedMs = -Infinity;
  #reachedMs = -Infinity;
  /** The plans that a restore has carried out since the last deletion. */
  readonly #restored = new Set<string>();
  /** The plans since the last change of the repository, by their moment. */
  readonly #plans = new Map<number | undefined, Promise<ClusterPlan>>();
  #needsVerify = true;

  constructor(world: CheckedWorld) {
    this.#world = world;
  }

  onChange(): void {
    this.#plans.clear();
    this.#needsVerify = true;
  }

  onDeletion(): void {
    this.#restored.clear();
  }

  /** `kept` has true times; it is undefined if the store's clock may be wrong. Throws with the rule that is broken. */
  async afterStep(kept: { stepMs: number; fromMs: number } | undefined): Promise<void> {
    const { repository, random, count } = this.#world;
    const catalog = await readCatalog(repository, HISTORY);
    const serverMs = catalog[0]?.set === SERVER_SET ? catalog[0].spans.at(-1)?.untilMs : undefined;
    const { atMs: sharedMs, reachedMs = -Infinity } =
      serverMs === undefined
        ? ((await readClusterSpans(repository, catalog)).spans.newest() ?? {})
        : { atMs: serverMs, reachedMs: serverMs };
    // A cut before a step of a move is also that of the millisecond before.
    if (reachedMs < this.#reachedMs - 1)
      throw new Error(`rule 2: the last moment was ${this.#reachedMs}, and is ${reachedMs}`);
    this.#reachedMs = Math.max(this.#reachedMs, reachedMs);
    const some = this.#moments.slice(0, -SAMPLES);
    const others =
      some.length === 0 ? [] : Array.from({ length: SAMPLES }, () => random.pick(some));
    await this.checkMoments([...this.#moments.slice(-SAMPLES), ...others]);
    if (sharedMs !== undefined) await this.#checkShared(sharedMs);
    if (catalog.some(({ lines }) => lines.some(({ spans }) => spans.length > 1))) count("islands");
    if (this.#needsVerify) await this.checkVerify(false);
    if (kept === undefined) return;
    for (const { set, spans } of catalog) {
      const untilMs = spans.at(-1)?.untilMs;
      if (untilMs === undefined || untilMs === this.#lastEnds.get(set)) continue;
      this.#lastEnds.set(set, untilMs);
      this.#ends.push({ set, untilMs, sinceMs: kept.stepMs });
    }
    this.#ends = this.#ends.filter(({ sinceMs }) => sinceMs > kept.fromMs + CLOCK_COST_MS);
    for (const { set, untilMs } of this.#ends)
      if (spanAt(catalog.find((each) => each.set === set)!.spans, untilMs) === undefined)
        throw new Error(`kept: set ${set} has lost the moment ${untilMs} of the kept time`);
  }

  async checkMoments(moments = this.#moments): Promise<void> {
    for (const { atMs, values } of moments) {
      const plan = await this.#plan(atMs).catch(ignoreRefusal);
      if (plan === undefined) continue;
      this.#world.count("moments compared");
      if (this.#valuesOf(plan) !== values)
        throw new Error(`rule 1: ${atMs} had ${values}, and has ${this.#valuesOf(plan)}`);
    }
  }

  async checkVerify(isDamaged: boolean): Promise<void> {
    const { repository, count } = this.#world;
    this.#needsVerify = false;
    const flags = { json: false, quiet: true, restore: false, quick: true };
    const output = { write: () => undefined };
    const run = new BackupRun(
      { objects: repository.objects, openRepository: async () => repository },
      flags,
      {
        ...{ fileSystem: newDisk(), clock: new SimulatedClock(0), stdout: output, stderr: output },
        ...{ processMemory: new SystemProcessMemory(), command: "dkv", variables: {} },
        ...{ signal: new AbortController().signal, randomBytes: repository.random },
      },
    );
    const { isGood, json, lines } = await verifyBackup(run, {
      ...flags,
      withoutKey: false,
      removeDamaged: false,
    });
    count(isGood ? "verified" : "not verified");
    const isExcused = isDamaged || (this.mayLackMark && lines[0]!.includes("with frames"));
    if (!isExcused && "outcome" in json && json.outcome === "damaged")
      throw new Error(`rule 3: verify finds damage: ${lines[0]}`);
    if (isGood) await this.#restore("rule 3: verify has succeeded", undefined);
  }

  async #checkShared(sharedMs: number): Promise<void> {
    await this.#restore("rule 2: there is a last moment", sharedMs);
    if (sharedMs === this.#sharedMs) return;
    this.#sharedMs = sharedMs;
    // The last millisecond may still get frames.
    const plan = await this.#plan(sharedMs - 1).catch(ignoreRefusal);
    if (plan !== undefined)
      this.#moments.push({ atMs: sharedMs - 1, values: this.#valuesOf(plan) });
  }

  #plan(atMs: number | undefined): Promise<ClusterPlan> {
    return this.#plans.getOrInsertComputed(atMs, () =>
      planCluster(this.#world.repository, HISTORY, { atMs }, () => undefined),
    );
  }

  #valuesOf({ sets }: ClusterPlan): string {
    return sets
      .map((set) => `${set.point.set}=${this.#valueOf(set)}`)
      .sort()
      .join();
  }

  #valueOf({ point: { set, line, index } }: CutSet): string | undefined {
    const writes = this.#world.lines.get(`${set}/${line}`)!;
    return writes.findLast((write) => write.index <= index)?.value;
  }

  async #restore(claim: string, atMs: number | undefined): Promise<void> {
    try {
      for (const set of (await this.#plan(atMs)).sets) {
        const name = `${set.point.set} ${set.point.line} ${this.#valueOf(set)} ${JSON.stringify(set.slots)}`;
        if (!this.#restored.has(name)) await this.#restoreSet(set);
        this.#restored.add(name);
      }
    } catch (cause) {
      throw new Error(`${claim}, but the restore fails: ${(cause as Error).message}`, { cause });
    }
  }

  async #restoreSet(cut: CutSet): Promise<void> {
    const { repository, sets, count } = this.#world;
    const { key } = sets.find(({ id }) => id === cut.point.set)!;
    const place = { fileSystem: newDisk(), directory: "/data", clock: new SimulatedClock(0, true) };
    const { segmentBytes } = await restoreSet(repository, cut.point, place);
    let value: string | undefined;
    await withCutStore({ ...place, segmentBytes }, cut, [], async (store) => {
      await store.runUnit(() => {
        store.select(key, 0, key.length);
        value = store.find() ? store.strings.copy().toString() : undefined;
      });
    });
    if (value !== this.#valueOf(cut)) throw new Error(`it has ${value}, not ${this.#valueOf(cut)}`);
    count("sets restored");
  }
}

function newDisk(): TracedFileSystem<undefined> {
  return new TracedFileSystem(new Map(), () => undefined);
}

function ignoreRefusal(error: unknown): undefined {
  if (error instanceof RestoreError || error instanceof RepositoryError) return undefined;
  throw error;
}
