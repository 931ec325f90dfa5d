/**
 * The work of `--scan` over one set of connections to the source. Keys are copied by one loop, batch after batch, so a later
 * reading of a key is always written later. A name is taken from the reports before its key is read: a change that the reading
 * has missed is reported again.
 */

import { sleep } from "../../../base/clock.ts";
import { TEMPORARY_PREFIX } from "../../../base/temporary-keys.ts";
import { countText } from "../../../base/text/figures.ts";
import type { NodeLink } from "../../remote/node-link.ts";
import type { Pace } from "../../remote/pace.ts";
import {
  infoOf,
  type KeyPlace,
  type KeyShare,
  type RemoteKeyspace,
} from "../../remote/remote-keyspace.ts";
import { RemoteValue } from "../../remote/remote-value.ts";
import { ProgressLine } from "../../terminal/progress-line.ts";
import { EXIT_FAILED, ToolError } from "../../tool-error.ts";
import type { ImportRequest } from "../import-request.ts";
import { ChangeReports } from "./change-reports.ts";
import type { IndexCopier } from "./index-copier.ts";
import type { KeyCopier } from "./key-copier.ts";
import { bytesOfText } from "./large-values.ts";
import type { LibraryCopier } from "./library-copier.ts";

const IDLE_MS = 20;
const CHECK_MS = 1000;
const CHECKS_PER_DEFINITIONS_COPY = 10;
/** Large keys that keep changing get a fifth of the time. */
const LARGE_REST_FACTOR = 4;
const CUT_OVER_ROUNDS_MAX = 3;
const SEARCH_KEYS = 1000;

/** What outlives a session. */
export interface ScanSessionParts {
  readonly request: ImportRequest;
  /** The only database to copy; undefined: all. */
  readonly database: number | undefined;
  readonly keys: KeyCopier;
  readonly libraries: LibraryCopier;
  /** Undefined unless database 0 is copied: no other one has indexes. */
  readonly indexes: IndexCopier | undefined;
  readonly pace: Pace;
  /** `run_id` of the source's processes whose keys the target has. */
  readonly runIds: Set<string>;
  /** Commits what was written, and connects to the target for reading. */
  readTarget(): Promise<RemoteKeyspace>;
  /** Throws if the import has been stopped. */
  checkStop(): void;
  say(text: string): void;
}

export class ScanSession {
  readonly #parts: ScanSessionParts;
  readonly #source: RemoteKeyspace;
  readonly #reports: ChangeReports;
  #shares: readonly KeyShare[] = [];
  /** Large keys that have changed, by database and name. */
  readonly #large = new Map<string, KeyPlace>();
  #largeDueMs = 0;
  #line: ProgressLine | undefined = undefined;

  constructor(parts: ScanSessionParts, source: RemoteKeyspace) {
    this.#parts = parts;
    this.#source = source;
    this.#reports = new ChangeReports(source, (key) => this.#isMatched(key));
  }

  /** Throws ToolError if the source cannot report its changes. */
  async subscribe(): Promise<void> {
    await this.#reports.subscribe();
    const { doubt } = this.#reports;
    if (doubt !== undefined)
      this.#parts.say(
        `the source may not report all changes, since ${doubt}: the cut-over will copy all keys again`,
      );
  }

  /** Copies all keys, libraries and indexes. With `isRepeated` it first deletes the keys that the source no longer has. */
  async pass(isRepeated: boolean): Promise<void> {
    const { request, database, keys, libraries, indexes, pace, runIds } = this.#parts;
    const { counts } = request;
    const source = this.#source;
    this.#reports.lossReason = undefined;
    const all = await source.shares();
    this.#shares = all.filter((share) => share.database === (database ?? share.database));
    if (this.#shares.length === 0) throw new ToolError(`the source has no database ${database}`);
    const ids = await Promise.all(source.nodes.map(runIdOf));
    if (isRepeated) await this.#deleteOthers(all, ids);
    for (const id of ids) if (id !== undefined) runIds.add(id);
    await indexes?.check(source);
    await libraries.copy(source);
    const total = this.#shares.reduce((sum, { keyCount }) => sum + keyCount, 0);
    const line = this.#newLine(request.isDryRun ? "checking" : "copying");
    let done = 0;
    counts.keys = 0;
    counts.unmatchedKeys = 0;
    for (const share of this.#shares)
      for await (const page of source.scan(share, pace.batchKeys)) {
        const wanted = page.filter((key) => this.#isMatched(key));
        const before = keys.copiedKeys;
        await this.#copyAll(share.database, wanted);
        counts.keys += keys.copiedKeys - before;
        counts.unmatchedKeys += page.length - wanted.length;
        done += page.length;
        line.show(done, total, () => `${countText(counts.keys)} keys`);
        // Otherwise the names would pile up during a long pass.
        if (this.#reports.count >= pace.batchKeys) await this.#copyReported(pace.batchKeys * 4);
      }
    line.clear();
    // Indexes come after the keys, or each page of a large value would index it again.
    await indexes?.copy(source);
  }

  /** Copies the keys that change until `isOver` returns true. */
  async follow(isOver: () => boolean): Promise<void> {
    const { request, keys, pace } = this.#parts;
    const { clock } = request.environment;
    const reports = this.#reports;
    const before = keys.copiedKeys;
    const detail = () =>
      `${countText(keys.copiedKeys - before)} keys copied again, ${countText(reports.count + this.#large.size)} waiting`;
    let line = this.#newLine("following");
    for (let checks = 0, checkMs = 0; !isOver();) {
      this.#parts.checkStop();
      if (clock.monotonicMs() >= checkMs) {
        await reports.catchUp();
        if (++checks % CHECKS_PER_DEFINITIONS_COPY === 0) await this.#copyDefinitions();
        if (await this.#passIfNeeded(reports.lossReason)) line = this.#newLine("following");
        checkMs = clock.monotonicMs() + CHECK_MS;
      }
      if (reports.count < pace.batchKeys) await sleep(clock, IDLE_MS);
      await this.#copyReported(pace.batchKeys * 4);
      if (clock.monotonicMs() >= this.#largeDueMs) await this.#copyLarge();
      line.show(0, 0, detail);
    }
    line.clear();
  }

  /** Copies what is left. Throws ToolError if the source's clients still write. */
  async cutOver(): Promise<void> {
    const reports = this.#reports;
    await reports.catchUp();
    if (!(await this.#passIfNeeded(reports.lossReason ?? reports.doubt))) await this.#copyStreams();
    await this.#copyDefinitions();
    for (let round = 0; round < CUT_OVER_ROUNDS_MAX; round++) {
      await this.#copyReported(reports.count);
      await this.#copyLarge();
      await reports.catchUp();
      if (reports.count === 0 && reports.lossReason === undefined) return;
    }
    throw new ToolError("keys of the source still change", {
      hint: "Stop its writes; CLIENT PAUSE with WRITE also stops its expiries.",
      exitCode: EXIT_FAILED,
    });
  }

  /** Erases the progress from a terminal, before other output. */
  clearLine(): void {
    this.#line?.clear();
  }

  close(): void {
    this.clearLine();
    this.#reports.close();
    this.#source.close();
  }

  /** The source does not report changes of these. */
  async #copyDefinitions(): Promise<void> {
    await this.#parts.libraries.copy(this.#source);
    await this.#parts.indexes?.copy(this.#source);
  }

  #newLine(title: string): ProgressLine {
    this.#line = new ProgressLine(this.#parts.request.environment, title);
    return this.#line;
  }

  #isMatched(key: string): boolean {
    return this.#parts.request.match?.matches(bytesOfText(key), 0, key.length) ?? true;
  }

  async #passIfNeeded(reason: string | undefined): Promise<boolean> {
    if (reason === undefined) return false;
    this.#parts.say(`copying all keys again: ${reason}`);
    await this.pass(true);
    return true;
  }

  /** Returns the large keys, which it has not copied. */
  async #copySmall(places: readonly KeyPlace[]): Promise<KeyPlace[]> {
    this.#parts.checkStop();
    await this.#parts.pace.admit(places.length);
    return this.#parts.keys.copySmall(this.#source, places);
  }

  async #copyAll(database: number, names: readonly string[]): Promise<void> {
    for (const place of await this.#copySmall(names.map((key) => ({ database, key }))))
      await this.#parts.keys.copyLarge(this.#source, place);
  }

  /** Copies up to `count` reported names, in each database that has keys or had some. */
  async #copyReported(count: number): Promise<void> {
    const { keys, pace } = this.#parts;
    const names = this.#reports.take(count);
    if (names.length === 0) return;
    const shares = await this.#source.recount(this.#shares);
    const filled = shares.filter(({ keyCount }) => keyCount > 0).map(({ database }) => database);
    const databases = [...new Set([...filled, ...keys.databases])];
    for (let at = 0; at < names.length; at += pace.batchKeys) {
      const batch = names.slice(at, at + pace.batchKeys);
      const places = databases.flatMap((database) => batch.map((key) => ({ database, key })));
      for (const place of await this.#copySmall(places))
        this.#large.set(`${place.database} ${place.key}`, place);
    }
  }

  async #copyLarge(): Promise<void> {
    const { clock } = this.#parts.request.environment;
    const startMs = clock.monotonicMs();
    for (const place of this.#large.values()) {
      this.#parts.checkStop();
      await this.#parts.keys.copyLarge(this.#source, place);
    }
    this.#large.clear();
    const endMs = clock.monotonicMs();
    this.#largeDueMs = endMs + (endMs - startMs) * LARGE_REST_FACTOR;
  }

  /** A stream that XGROUP CREATE has made is reported, so each database with streams is known after the reported keys. */
  async #copyStreams(): Promise<void> {
    await this.#copyReported(this.#reports.count);
    for (const share of this.#shares) {
      if (!this.#parts.keys.streamDatabases.has(share.database)) continue;
      for await (const page of this.#source.scan(share, SEARCH_KEYS, ["TYPE", "stream"]))
        await this.#copyAll(
          share.database,
          page.filter((key) => this.#isMatched(key)),
        );
    }
  }

  /** `all` has the shares of all databases, and `ids` the `run_id` of each node. */
  async #deleteOthers(all: readonly KeyShare[], ids: readonly (string | undefined)[]) {
    const { request, database: only, keys, libraries, pace, runIds } = this.#parts;
    const source = this.#source;
    const emptied = source.nodes.filter(
      (node, at) =>
        !runIds.has(ids[at] ?? "") &&
        all.every((each) => each.node !== node || each.keyCount === 0),
    );
    const isGone = async (place: KeyPlace) =>
      !all.some(({ database }) => database === place.database) ||
      (await new RemoteValue(source, place).read("EXISTS")) === 0;
    const target = await this.#parts.readTarget();
    try {
      if (!request.isReplacing) await libraries.adopt(target);
      for (const share of await target.shares()) {
        const { database } = share;
        if (share.keyCount === 0 || database !== (only ?? database)) continue;
        keys.databases.add(database);
        for await (const page of target.scan(share, pace.batchKeys)) {
          this.#parts.checkStop();
          const places = page
            .map((key) => ({ database, key }))
            .filter((each) => keys.mayDelete(each));
          await pace.admit(places.length);
          const answers = await Promise.all(places.map(isGone));
          for (const place of places.filter((_, at) => answers[at])) {
            const node = source.nodeOf(place.key);
            if (emptied.includes(node) && !place.key.startsWith(TEMPORARY_PREFIX))
              throw emptySource(node);
            keys.delete(place);
          }
        }
      }
    } finally {
      target.close();
    }
  }
}

async function runIdOf(node: NodeLink): Promise<string | undefined> {
  return (await infoOf(node, "server")).get("run_id");
}

/** A Redis without persistence comes back empty. Its copy is then all that is left. */
function emptySource({ name }: NodeLink): ToolError {
  return new ToolError(
    `${name} has no keys, and may have lost them in a restart; the target still has them`,
    {
      hint: "To follow it nevertheless, end the import with --end, empty the target, and import again.",
      exitCode: EXIT_FAILED,
    },
  );
}
