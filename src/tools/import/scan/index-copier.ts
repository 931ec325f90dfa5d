/** Creates the source's search indexes and aliases at the target, and repeats the changes that it sees at the source afterwards. */
import { type Obstacle, shownKey } from "../../../rdb/obstacles.ts";
import { indexObstacle } from "../../../rdb/search-indexes.ts";
import { indexesOf, type RemoteIndex } from "../../remote/indexes.ts";
import type { RemoteKeyspace } from "../../remote/remote-keyspace.ts";
import type { ImportRequest } from "../import-request.ts";
import { type CommandSink, indexNote } from "../rdb-copy.ts";
import { bytesOfText } from "./large-values.ts";

function problemOf({ lacking, fields }: RemoteIndex): string | undefined {
  if (lacking.length > 0) return `dkv lacks ${lacking.join(", ")}`;
  const field = fields.find(({ isUnderstood }) => !isUnderstood);
  return (
    field && `FT.INFO does not tell how to create its field ${shownKey(bytesOfText(field.name))}`
  );
}

export class IndexCopier {
  readonly #request: ImportRequest;
  readonly #sink: CommandSink;
  readonly #copied = new Map<string, RemoteIndex>();
  readonly #reported = new Set<string>();

  constructor(request: ImportRequest, sink: CommandSink) {
    this.#request = request;
    this.#sink = sink;
  }

  /** Returns the indexes to copy; undefined if the source does not show them. Throws ObstacleError. */
  async check(source: RemoteKeyspace): Promise<RemoteIndex[] | undefined> {
    const { obstacles, environment } = this.#request;
    const all = await indexesOf(source.nodes[0]!);
    if (all instanceof Error) {
      const reason = `the source may have search indexes, but its user needs FT._LIST and FT.INFO: ${all.message}`;
      this.#meet({ kind: "indexes", reason });
      return undefined;
    }
    const indexes: RemoteIndex[] = [];
    for (const index of all) {
      const problem = problemOf(index);
      if (problem === undefined && !obstacles.skips("indexes")) indexes.push(index);
      else this.#meet(indexObstacle(index, problem));
    }
    if (indexes.length > 0) await environment.checkIndexes(indexes, (each) => this.#meet(each));
    return indexes;
  }

  async copy(source: RemoteKeyspace): Promise<void> {
    const indexes = await this.check(source);
    if (indexes === undefined) return;
    const wanted = new Map(indexes.map((index) => [index.name, index]));
    // An alias may have passed from one index to another, so all deletions come first.
    for (const before of this.#copied.values())
      this.#removeOutdated(before, wanted.get(before.name));
    for (const index of indexes) this.#add(index, this.#copied.get(index.name));
  }

  #removeOutdated(
    { name, rule, fields, aliases }: RemoteIndex,
    now: RemoteIndex | undefined,
  ): void {
    for (const alias of aliases)
      if (!now?.aliases.includes(alias)) this.#write("FT._ALIASDELIFX", alias);
    if (Bun.deepEquals([now?.rule, now?.fields.slice(0, fields.length)], [rule, fields])) return;
    this.#write("FT._DROPINDEXIFX", name);
    this.#copied.delete(name);
  }

  #add(index: RemoteIndex, before: RemoteIndex | undefined): void {
    const { notes } = this.#request.counts;
    const { name, words, fields, aliases } = index;
    if (before === undefined) this.#write("FT._CREATEIFNX", name, ...words);
    else
      for (const field of fields.slice(before.fields.length))
        this.#write("FT._ALTERIFNX", name, "SCHEMA", "ADD", ...field.words);
    for (const alias of aliases)
      if (!before?.aliases.includes(alias)) this.#write("FT._ALIASADDIFNX", alias, name);
    this.#copied.set(name, index);
    notes.add(indexNote(index));
    if (!index.listsAliases)
      notes.add(
        "warning: the source does not list the aliases of its indexes. If it has any, send FT.ALIASADD to the target.",
      );
  }

  #write(...words: string[]): void {
    this.#sink.write(0, words.map(bytesOfText));
  }

  #meet(obstacle: Obstacle): void {
    if (!this.#reported.has(obstacle.reason)) this.#request.obstacles.meet(obstacle);
    this.#reported.add(obstacle.reason);
  }
}
