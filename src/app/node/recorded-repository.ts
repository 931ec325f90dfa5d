/**
 * Remembers which repository a server or cluster has at its backup-to, so that a node can tell it from an empty place or another one:
 *
 *     {"places":[{"address":"<backup-to>","id":"<the repository's id>"},…]}      the newest last
 *
 * A writer records a repository before that gets any data. A changed backup-to is an operator's decision, and adds a place.
 *
 * A cluster has this text in the document /backup. Each node also has it in the file BACKUP, which is all that a standalone server has.
 * So a node needs the coordinator only once, and stores the document again after `dkv cluster recover`. A text that cannot be read
 * counts as none.
 */
import { z } from "zod";
import type { OwnRepository } from "../../backup/archiver/repository-opener.ts";
import type { RepositoryRecord } from "../../backup/archiver/term.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { readSmallFile, replaceSmallFile } from "../../base/disk/whole-files.ts";
import { DiskError } from "../../base/errors.ts";
import type { Coordinator } from "../../cluster/coordination/coordinator.ts";
import { BACKUP_FILE } from "../../store/directory/layout.ts";

const BACKUP_PATH = "/backup";
const PLACES_MAX = 8;
const FILE_BYTES_MAX = 64 * 1024;
/** The writers of all sets store the document at the same time. */
const ATTEMPTS_MAX = 3;
const NOT_ASKED =
  "ZooKeeper cannot be asked which repository is the cluster's: see dkv cluster status";

const schema = z.object({ places: z.array(z.object({ address: z.string(), id: z.string() })) });

type Places = z.infer<typeof schema>["places"];

export interface RecordedRepositoryOptions {
  /** This node's backup-to. */
  readonly address: string;
  readonly fileSystem: FileSystem;
  readonly directory: string;
  /** Called once the node has started. Undefined for a standalone server. */
  readonly coordinator?: (() => Coordinator) | undefined;
}

export class RecordedRepository implements RepositoryRecord {
  readonly #options: RecordedRepositoryOptions;
  readonly #path: string;
  #known: Places | undefined = undefined;
  #isFileStale = false;

  constructor(options: RecordedRepositoryOptions) {
    this.#options = options;
    this.#path = `${options.directory}/${BACKUP_FILE}`;
  }

  async read(archivedHistory: string | undefined): Promise<OwnRepository> {
    const read = await this.#options.coordinator?.().read(BACKUP_PATH, { fresh: true });
    if (read?.kind === "ok") this.#learn(placesIn(read.data));
    const id = this.#idIn(this.#places);
    if (read?.kind === "unavailable" && id === undefined) throw new Error(NOT_ASKED);
    return this.#places.length === 0 ? { history: archivedHistory } : { id };
  }

  async keep(id: string, former: string | undefined): Promise<void> {
    for (let attempt = 1; !(await this.#store(id, former)); attempt++) {
      if (id === this.#idIn(this.#places)) return;
      if (attempt === ATTEMPTS_MAX) throw new Error(NOT_ASKED);
    }
    this.#learn([{ address: this.#options.address, id }]);
  }

  get #places(): Places {
    const { fileSystem } = this.#options;
    try {
      this.#known ??= fileSystem.exists(this.#path)
        ? placesIn(readSmallFile(fileSystem, this.#path, FILE_BYTES_MAX))
        : [];
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
    }
    return this.#known ?? [];
  }

  #learn(places: Places): void {
    const known = this.#places;
    const isKnown = (place: Places[number]) => known.some((each) => Bun.deepEquals(each, place));
    if (places.every(isKnown) && !this.#isFileStale) return;
    this.#known = merge(known, places);
    try {
      replaceSmallFile(this.#options.fileSystem, this.#path, textOf(this.#known));
      this.#isFileStale = false;
    } catch (error) {
      // A full disk must not stop the backup.
      if (!(error instanceof DiskError)) throw error;
      this.#isFileStale = true;
    }
  }

  /** Returns true if the document is known to have the id, or if there is no cluster. */
  async #store(id: string, former: string | undefined): Promise<boolean> {
    const { address } = this.#options;
    const coordinator = this.#options.coordinator?.();
    if (coordinator === undefined) return true;
    const read = await coordinator.read(BACKUP_PATH, { fresh: true });
    if (read.kind === "unavailable") return false;
    const stored = read.kind === "ok" ? placesIn(read.data) : [];
    const storedId = this.#idIn(stored);
    if (storedId === id) return true;
    if (storedId !== undefined && storedId !== former)
      throw new Error(
        `another node has just begun another repository in ${address}: give all nodes the same mount, or the same S3 endpoint`,
      );
    const data = Buffer.from(textOf(merge(stored, [{ address, id }])));
    const written =
      read.kind === "ok"
        ? await coordinator.write(BACKUP_PATH, data, read.version)
        : await coordinator.create(BACKUP_PATH, data, "durable");
    return written.kind === "ok";
  }

  #idIn(places: Places): string | undefined {
    return places.find(({ address }) => address === this.#options.address)?.id;
  }
}

function merge(older: Places, newer: Places): Places {
  const kept = older.filter(({ address }) => newer.every((each) => each.address !== address));
  return [...kept, ...newer].slice(-PLACES_MAX);
}

function textOf(places: Places): string {
  return JSON.stringify({ places });
}

function placesIn(data: Uint8Array): Places {
  try {
    return schema.parse(JSON.parse(Buffer.from(data).toString())).places;
  } catch {
    return [];
  }
}
