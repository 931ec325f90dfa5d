/**
 * A request of FT.TAGVALS. It is a search that returns one field of all documents.
 * A set sends only the rows that bring a new tag.
 *
 * Why not the postings: they have the tags of hidden documents, and only the start of a long tag.
 */
import { CommandError } from "../../base/reply-errors.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { findField, type IndexDefinition, type IndexField } from "../index/catalog.ts";
import { tagsIn } from "../index/document-entry.ts";
import { OBJECT_BYTES, type QueryMemory } from "../query/query-memory.ts";
import type { FoundRow, RowSelection } from "../query/selection.ts";
import { ROWS_MAX } from "../query/value-parser.ts";
import type { MatchSource, QueryPlan, WriteReply } from "./query-plan.ts";
import { SearchArguments } from "./search-arguments.ts";
import { SearchPlan } from "./search-plan.ts";

export class TagValuesPlan implements QueryPlan {
  /** The arguments of the search. */
  readonly words: readonly string[];
  readonly selection: RowSelection;
  readonly timeoutMs: number;
  readonly #field: IndexField & { readonly type: "TAG" };
  readonly #isJson: boolean;
  readonly #tags = new Set<string>();

  constructor(name: string, definition: IndexDefinition) {
    const field = findField(definition, name);
    if (field === undefined) throw new CommandError("No such field");
    if (field.type !== "TAG") throw new CommandError("Not a tag field");
    this.#field = field;
    this.#isJson = definition.isJson;
    this.words = ["*", "RETURN", "1", `@${name}`, "DIALECT", "3", "LIMIT", "0", `${ROWS_MAX}`];
    const search = new SearchPlan(new SearchArguments(this.words), definition);
    this.selection = { ...search.selection, count: Infinity };
    this.timeoutMs = search.timeoutMs;
  }

  /** Notes the tags of a row. Returns true if one of them is new. */
  addTags({ fields }: FoundRow, memory: QueryMemory): boolean {
    const { size } = this.#tags;
    for (const tag of fields.flatMap(([, text]) => this.#tagsOf(text))) {
      if (!this.#tags.has(tag)) memory.use(OBJECT_BYTES + tag.length);
      this.#tags.add(tag);
    }
    return this.#tags.size > size;
  }

  *answer(source: MatchSource, memory: QueryMemory): Steps<WriteReply> {
    const tags = this.#tags;
    yield* source((row) => void this.addTags(row, memory));
    return (reply) => {
      reply.set(tags.size);
      for (const tag of tags) reply.bulkLatin1(tag);
    };
  }

  #tagsOf(text: string): string[] {
    const values: unknown[] = this.#isJson ? JSON.parse(text).flat() : [text];
    return values.flatMap((value) => {
      if (typeof value === "boolean") return `${value}`;
      return typeof value === "string" ? tagsIn(value, this.#field) : [];
    });
  }
}
