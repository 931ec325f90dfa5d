/** What the follower of one shard of the source writes to: it decides about a full copy, loads it, and passes the commands on. */
import type { CommandBatch } from "../../migration/psync/batch.ts";
import type { FollowTarget, SourceCopy } from "../../migration/psync/follower.ts";
import { RdbError, releaseOf } from "../../rdb/rdb-file.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import { ImportPass } from "./import-pass.ts";
import type { ImportRequest } from "./import-request.ts";
import { awaitIndexes } from "./index-wait.ts";
import { RdbCopy } from "./rdb-copy.ts";
import type { ImportTarget } from "./target.ts";
import { askTarget, type TargetFacts } from "./target-facts.ts";

export interface ShardImportParts {
  readonly request: ImportRequest;
  readonly facts: TargetFacts;
  /** Undefined in a dry run. */
  readonly target: ImportTarget | undefined;
  readonly isOfCluster: boolean;
  /** Runs `load` when no other shard's copy is being loaded: they share the terminal, and the names of temporary keys. */
  inTurn(load: () => Promise<void>): Promise<void>;
}

const stop = (problem: string, hint: string) =>
  new ToolError(problem, { hint, exitCode: EXIT_FAILED });

export class ShardImport implements FollowTarget {
  readonly #parts: ShardImportParts;

  constructor(parts: ShardImportParts) {
    this.#parts = parts;
  }

  get problem(): string {
    return this.#parts.target?.problem ?? "";
  }

  open(): Promise<readonly string[]> {
    return Promise.resolve(this.#marks);
  }

  expectCopy(): Promise<void> {
    if (!this.#parts.request.isReplacing || !this.#hasWritten) return Promise.resolve();
    return Promise.reject(
      stop(
        "the source cannot continue, and with --replace its former keys cannot be told from the target's others",
        "Raise its repl-backlog-size. End this import with --end, delete the source's keys from the target, and import again.",
      ),
    );
  }

  replace(copy: SourceCopy): Promise<void> {
    return this.#parts.inTurn(async () => {
      copy.signal.throwIfAborted();
      try {
        await this.#load(copy);
      } catch (cause) {
        if (!(cause instanceof RdbError)) throw cause;
        throw new ToolError(cause.message, { exitCode: EXIT_FAILED, cause });
      }
    });
  }

  apply(batch: CommandBatch, id: string): Promise<void> {
    return this.#parts.target!.apply(batch, id);
  }

  /** A copy that is not followed begins as new each time. */
  get #marks(): readonly string[] {
    const { target, request } = this.#parts;
    return request.isFollowing ? (target?.marks ?? []) : [];
  }

  get #hasWritten(): boolean {
    return this.#marks.some((mark) => mark !== "");
  }

  async #load({ path, bytes, mark, signal }: SourceCopy): Promise<void> {
    const { facts, target } = this.#parts;
    const request = { ...this.#parts.request, signal };
    const { counts, environment } = request;
    const { keys, libraries } = counts;
    const file = environment.fileSystem.open(path, "read");
    try {
      const copy = new RdbCopy({ file, facts, request });
      await ImportPass.run(request, "checking", bytes, (pass) => copy.check(pass));
      // Every shard has the same libraries.
      counts.libraries = Math.max(libraries, counts.libraries - libraries);
      if (target === undefined) return;
      if (this.#hasWritten) await this.#deleteFormerKeys(target, counts.keys === keys);
      await ImportPass.run(request, "copying", bytes, (pass) => copy.write(target, pass));
      if (request.isFollowing) await target.tellRelease(releaseOf(file));
      await target.begin(mark);
      // The target serves reads before the cut-over, which then need not wait.
      if (request.isFollowing) await awaitIndexes(request, () => signal.aborted);
    } finally {
      file.close();
    }
  }

  async #deleteFormerKeys(target: ImportTarget, isCopyEmpty: boolean): Promise<void> {
    const { request, isOfCluster } = this.#parts;
    // An earlier copy may have begun to write since this one was announced.
    await this.expectCopy();
    const hasKeys = async () =>
      isOfCluster ? await target.hasKeysOfShard() : (await askTarget(request)).keyCount > 0;
    if (isCopyEmpty && (await hasKeys()))
      throw stop(
        "the source sends a new copy without keys, as after a restart without its files. The target keeps its keys",
        "To follow the empty source, end this import with --end, empty the target with FLUSHALL, and import again.",
      );
    if (isOfCluster) return await target.deleteKeysOfShard();
    target.write(0, ["FLUSHALL"]);
    target.write(0, ["FUNCTION", "FLUSH"]);
  }
}
