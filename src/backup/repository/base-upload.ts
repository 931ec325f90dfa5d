/**
 * Sends one base: the pieces of its tables, then its own object. It needs no lock against prune, and a crash leaves none behind.
 *
 * A base has the generation after the highest one among its set's bases, and so have the pieces that it sends. It takes over
 *
 *     the pieces of the newest base         prune keeps the bases of the two highest generations
 *     the pieces of its own generation      left by an attempt that failed; prune deletes only pieces below the highest generation
 *
 * A piece of the newest base that is missing is sent under its old name, which repairs all bases that share it.
 * Any other piece is sent again under the new generation's name, which no deletion under way can have. If two writers send at
 * once, both rules hold until one of them is two generations ahead; commit() refuses the other's base then.
 */
import { assert } from "../../base/assert.ts";
import {
  type BaseContent,
  encodeBase,
  isWholeTable,
  piecesOf,
  type TablePiece,
} from "./documents.ts";
import { DamagedObjectError, MISSING, PIECE_BYTES_MAX, RepositoryError } from "./format.ts";
import {
  type BaseEntry,
  baseName,
  digestOfPiece,
  generationOfPiece,
  type LineRef,
  PIECE_ID,
  pieceId,
  pieceName,
  type SetRef,
} from "./names.ts";
import { ignoreDamage, type Repository } from "./repository.ts";

export interface NewBase extends BaseContent {
  /** The newest frame when the checkpoint was taken, and the log's time then. */
  readonly readyIndex: number;
  readonly takenMs: number;
}

export class BaseUpload {
  /** Bytes that have gone to the store. */
  sentBytes = 0;
  readonly #repository: Repository;
  readonly #line: LineRef;
  readonly #generation: number;
  /** The ids of the pieces that need not be sent, by digest. */
  readonly #stored: Map<string, string>;
  /** The ids of the newest base's pieces, by digest. */
  readonly #shared: ReadonlyMap<string, string>;

  private constructor(
    repository: Repository,
    line: LineRef,
    generation: number,
    ids: readonly string[],
    shared: ReadonlySet<string>,
  ) {
    this.#repository = repository;
    this.#line = line;
    this.#generation = generation;
    this.#stored = new Map(ids.map((id) => [digestOfPiece(id), id]));
    this.#shared = new Map([...shared].map((id) => [digestOfPiece(id), id]));
  }

  static async begin(repository: Repository, { history, set, line }: LineRef): Promise<BaseUpload> {
    const newest = await newestBase(repository, { history, set });
    const generation = (newest?.generation ?? 0) + 1;
    const content = newest && (await repository.readBaseObject(newest).catch(ignoreDamage));
    const shared = new Set(piecesOf(content ?? { tables: [] }).map(({ id }) => id));
    const ids = [...(await storedPieces(repository, { history, set }))].filter(
      (id) => shared.has(id) || generationOfPiece(id) === generation,
    );
    return new BaseUpload(repository, { history, set, line }, generation, ids, shared);
  }

  /** Sends the next bytes of a table, unless the repository has them. Equal tables have to be cut at the same places. */
  async addPiece(content: Uint8Array): Promise<TablePiece> {
    assert(content.length <= PIECE_BYTES_MAX, "a piece is too long");
    const digest = this.#repository.digestOf(content);
    let id = this.#stored.get(digest);
    if (id === undefined) {
      id = this.#shared.get(digest) ?? pieceId(this.#generation, digest);
      const bytes = await this.#repository.write(pieceName(this.#line, id), content);
      this.sentBytes += bytes;
      this.#stored.set(digest, id);
    }
    return { id, bytes: content.length };
  }

  /** Returns true if a piece of an earlier base can be named again, so that its table need not be read. */
  has({ id }: TablePiece): boolean {
    return this.#stored.get(digestOfPiece(id)) === id;
  }

  /** Checks that all pieces are there, and writes the base. After a RepositoryError, begin again. */
  async commit({ readyIndex, takenMs, ...content }: NewBase): Promise<BaseEntry> {
    const repository = this.#repository;
    const { history, set } = this.#line;
    const frame = repository.frameOfBase(content);
    assert(frame !== undefined, "the segment of a base ends within a header");
    assert(readyIndex >= frame.index, "a base is ready before its frame");
    assert(content.tables.every(isWholeTable), "pieces of a table are missing");
    const stored = await storedPieces(repository, { history, set });
    const lost = piecesOf(content).find(({ id }) => !stored.has(id));
    if (lost !== undefined) throw new DamagedObjectError(pieceName(this.#line, lost.id), MISSING);
    const generation = this.#generation;
    if (((await newestBase(repository, { history, set }))?.generation ?? 0) > generation)
      throw new RepositoryError("another node has sent newer bases of this set meanwhile");
    const entry = { ...this.#line, ...frame, readyIndex, takenMs, generation };
    const bytes = await repository.write(baseName(entry), encodeBase(content));
    this.sentBytes += bytes;
    return entry;
  }
}

/** Returns the ids of a set's pieces. */
export async function storedPieces(repository: Repository, set: SetRef): Promise<Set<string>> {
  const prefix = pieceName(set, "");
  const ids = new Set<string>();
  for await (const { name } of repository.list(prefix)) {
    const id = name.slice(prefix.length);
    if (PIECE_ID.test(id)) ids.add(id);
  }
  return ids;
}

async function newestBase(repository: Repository, set: SetRef): Promise<BaseEntry | undefined> {
  const bases = await repository.bases(set);
  return bases.sort((left, right) => left.generation - right.generation).at(-1);
}
