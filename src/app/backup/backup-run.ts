/** What the commands of `dkv backup` share: the open store, the choice of histories, and progress. */
import type { ObjectStore } from "../../backup/objects/object-store.ts";
import { RepositoryError } from "../../backup/repository/format.ts";
import type { Repository } from "../../backup/repository/repository.ts";
import type { Clock } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { MemoryGuard } from "../../base/memory/memory-guard.ts";
import type { ProcessMemory } from "../../base/memory/process-memory.ts";
import { countText } from "../../base/text/figures.ts";
import type { Output } from "../../tools/environment.ts";
import { ProgressLine } from "../../tools/terminal/progress-line.ts";
import type { RepositoryFlags } from "../shared/backup-options.ts";
import type { OpenPlace } from "./backup-moment.ts";

const STOPPED = "a signal has stopped it";
/** The runtime, and the objects that are being read in their several forms. */
const MEMORY_BYTES = 256 * 1024 * 1024;

export interface BackupEnvironment {
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  readonly processMemory: ProcessMemory;
  readonly stdout: Output;
  readonly stderr: Output;
  /** The command line that starts the program, for help texts. */
  readonly command: string;
  readonly variables: Readonly<Record<string, string | undefined>>;
  /** Is aborted when a signal asks the process to stop. */
  readonly signal: AbortSignal;
  randomBytes(count: number): Uint8Array;
}

export interface BackupFlags extends RepositoryFlags {
  readonly history?: string;
  readonly json: boolean;
  readonly quiet: boolean;
}

export interface BackupOutcome {
  readonly isGood: boolean;
  /** The report in its two forms. */
  readonly json: object;
  readonly lines: readonly string[];
}

/** A `total` of 0 means that the end is not known. Throws RepositoryError after a signal. */
export type ShowProgress = (done: number, total: number, detail: () => string) => void;

export class BackupRun {
  readonly objects: ObjectStore;
  readonly environment: BackupEnvironment;
  readonly #place: OpenPlace;
  readonly #isQuiet: boolean;
  readonly #guard: MemoryGuard;
  #progress: ProgressLine | undefined = undefined;
  #show: ShowProgress | undefined = undefined;
  #listedCount = 0;

  constructor(place: OpenPlace, { quiet }: BackupFlags, environment: BackupEnvironment) {
    this.environment = environment;
    this.#place = place;
    this.#isQuiet = quiet;
    this.#guard = new MemoryGuard(environment.processMemory, MEMORY_BYTES);
    this.objects = this.#watched(place.objects);
  }

  open(): Promise<Repository> {
    return this.#place.openRepository(this.objects);
  }

  /** Returns the ids of all histories, or of the one that begins with `start`. Throws RepositoryError. */
  async histories(repository: Repository, start: string | undefined): Promise<string[]> {
    const all = await repository.historyIds();
    if (start === undefined) return all;
    const named = all.includes(start) ? [start] : all.filter((id) => id.startsWith(start));
    if (named.length === 1) return named;
    const problem = named.length === 0 ? "no history that begins" : "several histories that begin";
    throw new RepositoryError(
      `${this.objects.address} has ${problem} with '${start}': take an id from ${this.environment.command} backup list`,
    );
  }

  /** Until the first call of the result, the line counts listed objects. */
  beginProgress(title: string): ShowProgress {
    const progress = new ProgressLine(this.environment, title);
    const show: ShowProgress = (done, total, detail) => {
      if (this.environment.signal.aborted) throw new RepositoryError(STOPPED);
      this.#guard.look();
      if (!this.#isQuiet) progress.show(done, total, detail);
    };
    this.endProgress();
    this.#progress = progress;
    this.#show = show;
    return (done, total, detail) => {
      this.#show = undefined;
      show(done, total, detail);
    };
  }

  endProgress(): void {
    this.#progress?.clear();
  }

  /** Listings show progress, and end after a signal. */
  #watched(objects: ObjectStore): ObjectStore {
    return {
      address: objects.address,
      put: (name, bytes) => objects.put(name, bytes),
      putIfAbsent: (name, bytes) => objects.putIfAbsent(name, bytes),
      get: (name, bytesMax) => objects.get(name, bytesMax),
      listFolders: (folder) => objects.listFolders(folder),
      delete: (name) => objects.delete(name),
      close: () => objects.close(),
      list: async (prefix, range) => {
        if (this.environment.signal.aborted) throw new RepositoryError(STOPPED);
        const page = await objects.list(prefix, range);
        this.#listedCount += page.length;
        this.#show?.(0, 0, () => `${countText(this.#listedCount)} names`);
        return page;
      },
    };
  }
}
