/** One run of `verify`: compares each key of the source, looks up each key of the target in the source, then compares libraries and indexes. */

import { ByteBudget } from "../../base/memory/byte-budget.ts";
import { countText } from "../../base/text/figures.ts";
import { librariesOf } from "../remote/libraries.ts";
import type { Pace } from "../remote/pace.ts";
import type { KeyPlace, KeyShare, RemoteKeyspace } from "../remote/remote-keyspace.ts";
import { RemoteValue } from "../remote/remote-value.ts";
import type { ProgressLine } from "../terminal/progress-line.ts";
import { ToolError } from "../tool-error.ts";
import { CatchUp } from "./catch-up.ts";
import { indexDifferences } from "./compare-indexes.ts";
import { compareValues } from "./compare-values.ts";
import { type Difference, type DifferenceKind, differs, shown } from "./difference.ts";
import type { VerifyFindings } from "./findings.ts";
import { SecondLook, type Suspect } from "./second-look.ts";

const PAGES_BYTES = 8 << 20;
const BATCHES_AT_ONCE = 3;
/** A second look takes a pause, so it is taken for many keys at a time. */
const SUSPECTS_MAX = 4096;
const DRAWS_PER_KEY_MAX = 8;
const DEFINITION_ROUNDS = 3;
const DOUBTS: Partial<Record<DifferenceKind, string>> = {
  changing: "it is still being filled",
  opaque: "FT.INFO does not show all its settings",
};

export interface VerifyPlan {
  /** Undefined: all databases, each with the one of the same number. */
  readonly databases: { readonly source: number; readonly target: number } | undefined;
  /** As latin1. */
  readonly pattern: string | undefined;
  /** About so many keys of each side; undefined: all. */
  readonly sample: number | undefined;
  readonly isStrict: boolean;
  readonly waitMsMax: number;
  readonly pace: Pace;
  readonly progress: ProgressLine;
}

export class Verification {
  readonly #source: RemoteKeyspace;
  readonly #target: RemoteKeyspace;
  readonly #plan: VerifyPlan;
  readonly #findings: VerifyFindings;
  readonly #budget = new ByteBudget(PAGES_BYTES);
  readonly #catchUp: CatchUp;
  readonly #secondLook: SecondLook;
  /** The numbers of the databases that each side has. */
  #sourceDatabases = new Set<number>();
  #targetDatabases = new Set<number>();
  /** By database and key, since SCAN may repeat a key. Databases are numbered as at the source. */
  #suspects = new Map<string, Suspect>();
  #doneKeys = 0;
  #totalKeys = 0;

  constructor(
    source: RemoteKeyspace,
    target: RemoteKeyspace,
    plan: VerifyPlan,
    into: VerifyFindings,
  ) {
    this.#source = source;
    this.#target = target;
    this.#plan = plan;
    this.#findings = into;
    this.#catchUp = new CatchUp(source, target, plan.waitMsMax);
    const compare = (place: KeyPlace) => this.#compare(place);
    this.#secondLook = new SecondLook({ source, catchUp: this.#catchUp, compare });
  }

  /** Throws ToolError if a side is lost, or refuses a command. */
  async run(): Promise<void> {
    const { databases, pattern } = this.#plan;
    const [ours, theirs] = await Promise.all([this.#source.shares(), this.#target.shares()]);
    this.#sourceDatabases = new Set(ours.map(({ database }) => database));
    this.#targetDatabases = new Set(theirs.map(({ database }) => database));
    const sourceWork = this.#quotas(chosen(ours, databases?.source));
    const targetWork = this.#quotas(chosen(theirs, databases?.target));
    for (const { share, quota } of [...sourceWork, ...targetWork])
      this.#totalKeys += Math.min(quota, share.keyCount);
    try {
      for (const { share, quota } of sourceWork)
        await this.#visit(this.#source, share, quota, (key) => this.#check(share.database, key));
      for (const { share, quota } of targetWork) {
        const database = databases?.source ?? share.database;
        await this.#visit(this.#target, share, quota, (key) => this.#lookUp(database, key));
      }
      await this.#judge();
    } finally {
      await this.#secondLook.close();
    }
    if (databases === undefined && pattern === undefined) await this.#compareDefinitions();
    for (const side of [this.#source, this.#target])
      if (await side.hasLayoutChanged())
        this.#findings.gaps.push(
          `slots of ${side.name} have changed their node, so keys may have been left out; run it again`,
        );
  }

  /** Divides the sample among the shares. */
  #quotas(shares: readonly KeyShare[]) {
    const { sample = Number.POSITIVE_INFINITY } = this.#plan;
    const total = shares.reduce((sum, { keyCount }) => sum + keyCount, 0);
    return shares
      .filter(({ keyCount }) => keyCount > 0)
      .map((share) => ({ share, quota: Math.ceil((sample * share.keyCount) / total) }));
  }

  async #visit(
    side: RemoteKeyspace,
    share: KeyShare,
    quota: number,
    action: (key: string) => Promise<void>,
  ): Promise<void> {
    const { pace, progress } = this.#plan;
    const { counts } = this.#findings;
    const running: Promise<unknown>[] = [];
    const detail = () =>
      `${countText(this.#findings.sourceKeys)} keys compared, ${countText(counts.different)} different`;
    for await (const { keys, passed } of this.#pages(side, share, quota)) {
      await pace.admit(passed);
      const batch = Promise.all(keys.map(action));
      // Its error is thrown where it is awaited.
      batch.catch(() => undefined);
      if (running.push(batch) === BATCHES_AT_ONCE) await running.shift();
      this.#doneKeys += passed;
      progress.show(this.#doneKeys, this.#totalKeys, detail);
      if (this.#suspects.size >= SUSPECTS_MAX) await this.#judge();
    }
    await Promise.all(running);
  }

  /** `passed` is about the number of keys that the server has looked at for the page. */
  async *#pages(side: RemoteKeyspace, share: KeyShare, quota: number) {
    const { pattern, pace } = this.#plan;
    const count = pace.batchKeys;
    if (pattern === undefined && quota * 2 < share.keyCount) {
      const seen = new Set<number | bigint>();
      for (let draws = 0; seen.size < quota && draws < quota * DRAWS_PER_KEY_MAX;) {
        const commands = Array(Math.min(count, quota - seen.size)).fill(["RANDOMKEY"]);
        draws += commands.length;
        const drawn = await share.node.ask(commands, share.database);
        if (drawn[0] instanceof Error) throw share.node.failure(commands[0], drawn[0]);
        const isNew = (key: string) => seen.size < seen.add(Bun.hash(key)).size;
        const keys = drawn.filter((key) => typeof key === "string").filter(isNew);
        yield { keys, passed: keys.length };
      }
      return;
    }
    let left = quota;
    const filter = pattern === undefined ? [] : ["MATCH", pattern];
    for await (const page of side.scan(share, count, filter)) {
      const keys = page.length > left ? page.slice(0, left) : page;
      yield { keys, passed: pattern === undefined ? keys.length : count };
      left -= keys.length;
      if (left === 0) return;
    }
  }

  async #check(database: number, key: string): Promise<void> {
    const difference = await this.#compare({ database, key });
    this.#findings.sourceKeys++;
    if (difference !== undefined) this.#suspect({ database, key, difference });
  }

  async #lookUp(database: number, key: string): Promise<void> {
    const place = { database, key };
    const isThere = await this.#sourceValue(place)?.read("EXISTS");
    this.#findings.targetKeys++;
    const difference = isThere === 1 ? undefined : await this.#compare(place);
    if (difference !== undefined) this.#suspect({ ...place, difference });
  }

  #suspect(suspect: Suspect): void {
    this.#suspects.set(`${suspect.database} ${suspect.key}`, suspect);
  }

  #sourceValue(place: KeyPlace): RemoteValue | undefined {
    if (!this.#sourceDatabases.has(place.database)) return undefined;
    return new RemoteValue(this.#source, place);
  }

  async #compare(place: KeyPlace): Promise<Difference | undefined> {
    const database = this.#plan.databases?.target ?? place.database;
    const target = this.#targetDatabases.has(database)
      ? new RemoteValue(this.#target, { database, key: place.key })
      : undefined;
    const difference = await compareValues(this.#sourceValue(place), target, this.#budget);
    if (difference?.isTolerable !== true || this.#plan.isStrict) return difference;
    this.#findings.add("tolerated", { ...place, difference });
    return undefined;
  }

  async #judge(): Promise<void> {
    const suspects = [...this.#suspects.values()];
    this.#suspects = new Map();
    const { different, undecided } = await this.#secondLook.judge(suspects);
    for (const suspect of different) this.#findings.add("different", suspect);
    for (const [suspect, reason] of undecided)
      this.#findings.add("undecided", { ...suspect, reason });
  }

  async #compareDefinitions(): Promise<void> {
    await this.#confirm(() => this.#libraryDifferences());
    const deadlineMs = this.#source.options.clock.monotonicMs() + this.#plan.waitMsMax;
    await this.#confirm(() =>
      indexDifferences(this.#source, this.#target, deadlineMs, this.#findings),
    );
  }

  /** Reports the differences that stay the same while the target catches up. */
  async #confirm(read: () => Promise<Difference[]>): Promise<void> {
    let found = await read();
    for (let round = 0; round < DEFINITION_ROUNDS && found.length > 0; round++) {
      const isBehind = (await this.#catchUp.wait()) === "behind";
      const before = found;
      found = await read();
      if (isBehind || !Bun.deepEquals(before, found)) continue;
      for (const difference of found) {
        const reason = DOUBTS[difference.kind];
        if (reason === undefined) this.#findings.add("different", { difference });
        else this.#findings.add("undecided", { difference, reason });
      }
      return;
    }
    const reason = "it keeps changing, or the target has not caught up";
    for (const difference of found) this.#findings.add("undecided", { difference, reason });
  }

  /** Each node of the target needs every library that any node of the source has. */
  async #libraryDifferences(): Promise<Difference[]> {
    const nodes = [...this.#source.nodes, ...this.#target.nodes];
    const lists: Map<string, string>[] = [];
    for (const node of nodes) {
      const list = await librariesOf(node);
      if (list instanceof Error) {
        this.#findings.gaps.push(`libraries: ${node.failure(["FUNCTION LIST"], list).message}`);
        return [];
      }
      lists.push(list);
    }
    const wanted = new Map(lists.splice(0, this.#source.nodes.length).flatMap((list) => [...list]));
    this.#findings.libraries = wanted.size;
    const names = new Set([wanted, ...lists].flatMap((list) => [...list.keys()]));
    return [...names].sort().flatMap((name) => {
      const other = lists.find((list) => list.get(name) !== wanted.get(name));
      if (other === undefined) return [];
      const subject = `library ${shown(name)}`;
      return [differs("library", subject, shown(wanted.get(name)), shown(other.get(name)))];
    });
  }
}

function chosen(shares: readonly KeyShare[], database: number | undefined): readonly KeyShare[] {
  const found = shares.filter((share) => share.database === (database ?? share.database));
  if (found.length > 0) return found;
  throw new ToolError(`${shares[0]!.node.name} has no database ${database}`, {
    hint: "Name another one at the end of its URL.",
  });
}
