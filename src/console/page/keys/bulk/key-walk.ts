/** Walks over all keys that match, one call at a time: to sum up their sizes, or to delete them. */
import type {
  DeletionAnswer,
  SizesAnswer,
  WalkAnswer,
  WalkedKeys,
} from "../../../api/keys-answers.ts";
import type { BrowsedDatabase } from "../database.ts";
import { outcomeOfFailure } from "../edits.ts";
import type { PrefixTree } from "./prefix-tree.ts";

/** A survey stops by itself after each so many keys, so that a forgotten tab does not read a whole disk. */
const SURVEY_KEYS = 2_000_000;

export abstract class KeyWalk {
  status: "running" | "stopping" | "stopped" | "failed" | "done" = "stopped";
  progress = 0;
  /** The number of keys that match, and are left out for the user's rights. */
  hidden = 0;
  error: string | undefined;
  onChange: () => void = () => undefined;
  #cursor = "0";

  protected abstract step(cursor: string): Promise<WalkAnswer & { readonly error?: string }>;

  get isBusy(): boolean {
    return this.status === "running" || this.status === "stopping";
  }

  /** Begins, or continues after stop() or a failure. */
  async resume(): Promise<void> {
    if (this.status === "done") return;
    const { isBusy } = this;
    this.error = undefined;
    this.#show("running");
    if (isBusy) return;
    try {
      while (this.status === "running") await this.#advance();
    } catch (error) {
      this.error = (error as Error).message;
      this.#show("failed");
    }
  }

  /** Lets the present call end, so that its keys are counted. */
  stop(): void {
    if (this.status === "running") this.#show("stopping");
  }

  async #advance(): Promise<void> {
    const { cursor, progress, hidden, error } = await this.step(this.#cursor);
    this.#cursor = cursor;
    this.progress = progress;
    this.hidden += hidden;
    if (error !== undefined) throw new Error(error);
    if (cursor === "0") this.#show("done");
    else this.#show(this.status === "stopping" ? "stopped" : "running");
  }

  #show(status: KeyWalk["status"]): void {
    this.status = status;
    this.onChange();
  }
}

type SurveyedKeys = WalkedKeys & { readonly isForDeletion?: boolean };

export class KeySurvey extends KeyWalk {
  readonly tree: PrefixTree;
  readonly #database: BrowsedDatabase;
  readonly #selection: SurveyedKeys;

  constructor(database: BrowsedDatabase, selection: SurveyedKeys, tree: PrefixTree) {
    super();
    this.#database = database;
    this.#selection = selection;
    this.tree = tree;
  }

  protected async step(cursor: string): Promise<WalkAnswer> {
    const answer = await this.#database.call<SizesAnswer>("keys-sizes", {
      ...this.#selection,
      cursor,
    });
    for (const [at, key] of answer.keys.entries()) {
      this.tree.add({ key, storedBytes: answer.sizes[at] ?? undefined });
      if (this.tree.root.count % SURVEY_KEYS === 0) this.stop();
    }
    return answer;
  }
}

export class DeletionWalk extends KeyWalk {
  deleted = 0;
  /** False once the outcome of a deletion is unknown: more keys than `deleted` may be gone. */
  isExact = true;
  readonly #database: BrowsedDatabase;
  readonly #selection: WalkedKeys;

  constructor(database: BrowsedDatabase, selection: WalkedKeys) {
    super();
    this.#database = database;
    this.#selection = selection;
  }

  protected async step(cursor: string): Promise<DeletionAnswer> {
    try {
      const answer = await this.#database.call<DeletionAnswer>("keys-delete", {
        ...this.#selection,
        cursor,
      });
      this.deleted += answer.deleted;
      this.isExact &&= answer.isExact;
      return answer;
    } catch (error) {
      this.isExact &&= outcomeOfFailure(error).kind !== "unknown";
      throw error;
    }
  }
}
