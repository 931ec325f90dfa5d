/**
 * Opens the repository of a node, and tries whether the node could write its backup there.
 *
 * An absent mount, a wrong endpoint and an emptied bucket all look like a place for a new repository. So the caller says what it
 * knows of its own repository, and no other one is opened.
 *
 * The key file is read each time, since `dkv backup rekey` may have replaced it. The secret that has last fitted is tried second:
 * the new file may arrive before the rekey, or be unreadable for a moment.
 */
import { StartupError } from "../../base/errors.ts";
import { ObjectStoreError } from "../objects/object-store.ts";
import { RepositoryError } from "../repository/format.ts";
import type { KeySecrets } from "../repository/keys.ts";
import { historyName, type LineRef } from "../repository/names.ts";
import {
  ignoreRefusal,
  isRefusal,
  Repository,
  type RepositoryOptions,
  readDocument,
} from "../repository/repository.ts";

export interface OpenerOptions extends RepositoryOptions {
  /** Returns the secret that the key file has now. Throws StartupError. */
  readonly readSecret?: (() => KeySecrets) | undefined;
}

/** Without both fields, any repository is the node's own, and one is begun where there is none. */
export interface OwnRepository {
  readonly id?: string | undefined;
  /** It has this history. An earlier version may have recorded no id. */
  readonly history?: string | undefined;
}

/** A set's writer has stored a base of `line`, and its frames up to `index`, in the repository with this id. */
export interface WriterProgress {
  readonly repositoryId: string;
  readonly line: LineRef;
  readonly index: number;
}

/**
 *   untried       no trial has ended yet, or no repository has been begun
 *   missing       the place has no repository, or another one, or another copy of it than the writer has
 *   locked        the key file does not open it
 *   unwritable    it refuses a write
 *   unreachable   it cannot be read, or does not answer
 */
export interface RepositoryTrial {
  readonly outcome: "ok" | "untried" | "missing" | "locked" | "unwritable" | "unreachable";
  /** The id of the repository that the place has; empty if none was found. */
  readonly id: string;
  readonly error: string;
}

class MissingRepository extends RepositoryError {}

export class RepositoryOpener {
  readonly #options: OpenerOptions;
  /** The secret that has last fitted, or that of the start. */
  #secret: KeySecrets | undefined;
  /** The argument of the last open(), with the id once that is known. */
  #own: OwnRepository = {};
  /** Follows the name of a trial's object once the store has refused that: MinIO limits the versions of an object. */
  #trialSuffix = "";

  constructor(options: OpenerOptions) {
    this.#options = options;
    this.#secret = options.secret;
  }

  /** Throws RepositoryError. */
  async open(own: OwnRepository): Promise<Repository> {
    this.#own = own;
    const isFree = own.id === undefined && own.history === undefined;
    const repository = await (isFree ? this.#withKey(Repository.openOrCreate) : this.reopen());
    this.#own = { id: repository.id };
    return repository;
  }

  /** Like the last open(), but begins no repository. */
  async reopen(): Promise<Repository> {
    await this.#find(this.#own);
    return await this.#withKey(Repository.open);
  }

  /** Throws RepositoryError if the place has a repository that this node cannot open. A start waits for it, so it waits for no second attempt. */
  async checkKey(): Promise<void> {
    const check = async () => {
      if ((await this.#find({})) !== undefined) await this.#withKey(Repository.open);
    };
    const { firstSetback } = this.#options.objects;
    await (firstSetback === undefined ? check() : Promise.race([check(), firstSetback]));
  }

  /** Reads the repository as the next start would. With `writer`, it also stores and deletes an object with that id in its name. */
  async try(own: OwnRepository, writer?: string, told?: WriterProgress): Promise<RepositoryTrial> {
    const { objects, random, readSecret } = this.#options;
    let id = "";
    let refused: RepositoryTrial["outcome"] = "unreachable";
    try {
      id = (await this.#find(own)) ?? "";
      if (id === "") return { outcome: "untried", id, error: "" };
      const secret = readSecret === undefined ? this.#secret : readSecret();
      const repository = await Repository.open({ objects, random, secret });
      this.#secret = secret;
      if (told?.repositoryId === id) await requireProgress(repository, told);
      refused = "unwritable";
      if (writer !== undefined) await this.#write(writer);
      return { outcome: "ok", id, error: "" };
    } catch (cause) {
      const error = (cause as Error).message;
      if (cause instanceof MissingRepository) return { outcome: "missing", id, error };
      if (isRefusal(cause)) return { outcome: refused, id, error };
      const isLocked = id !== "" && !(cause instanceof ObjectStoreError);
      return { outcome: isLocked ? "locked" : "unreachable", id, error };
    }
  }

  /** Without S3's permission to delete, each node leaves an empty object. */
  async #write(writer: string): Promise<void> {
    const { objects, random } = this.#options;
    const nameWith = (suffix: string) => `TRIAL-${writer}${suffix}`;
    try {
      await objects.put(nameWith(this.#trialSuffix), new Uint8Array(0));
    } catch (error) {
      ignoreRefusal(error);
      const suffix = `-${Buffer.from(random(4)).toString("hex")}`;
      // The first error has the same text each time, so it is logged once.
      await objects.put(nameWith(suffix), new Uint8Array(0)).catch(() => Promise.reject(error));
      this.#trialSuffix = suffix;
    }
    await objects.delete(nameWith(this.#trialSuffix)).catch(ignoreRefusal);
  }

  /** Returns the id of the place's repository, or undefined if it has none. Throws MissingRepository unless that fits `own`. */
  async #find(own: OwnRepository): Promise<string | undefined> {
    const { objects } = this.#options;
    const id = (await readDocument(objects))?.id;
    const lacksHistory =
      own.history !== undefined &&
      (await objects.list(historyName(own.history), { limit: 1 })).length === 0;
    if (!lacksHistory && (own.id ?? id) === id) return id;
    throw new MissingRepository(
      `${objects.address} has ${id === undefined ? "no repository" : "another repository"} on this node, though the backup has been written there: check this node's mount, or its S3 endpoint. If that repository is gone for good, send BGSAVE ADOPT to the primary`,
    );
  }

  async #withKey(open: (options: RepositoryOptions) => Promise<Repository>): Promise<Repository> {
    const { objects, random, readSecret } = this.#options;
    const secrets = new Set([this.#secret]);
    let failure: Error | undefined;
    try {
      if (readSecret !== undefined) secrets.add(readSecret());
    } catch (error) {
      if (!(error instanceof StartupError)) throw error;
      failure = new RepositoryError(error.message);
    }
    for (const secret of [...secrets].reverse()) {
      try {
        const repository = await open({ objects, random, secret });
        this.#secret = secret;
        return repository;
      } catch (error) {
        if (!(error instanceof RepositoryError)) throw error;
        failure ??= error;
      }
    }
    throw failure;
  }
}

/** A copy of a repository has the same id, but lacks what was written since. Throws MissingRepository. */
async function requireProgress(repository: Repository, { line, index }: WriterProgress) {
  if ((await repository.logEntries(line, index).next()).done !== true) return;
  // A base's own frame needs no log object.
  if ((await repository.bases(line)).some((base) => base.index >= index)) return;
  throw new MissingRepository(
    `${repository.objects.address} lacks on this node what the primary has archived, so one of the two sees a copy of the repository: give both the same mount, or the same S3 endpoint`,
  );
}
