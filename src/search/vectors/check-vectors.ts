/** A vector field in `dkv check`. Codes are computed again: the kernels give the same bits on every machine. */
import { codeOf } from "./codes.ts";
import { DAMAGED_FIELD, PartNumber } from "./field-parts.ts";
import { idsOf } from "./list-pages.ts";
import { type Point, pointOf } from "./points.ts";
import type { VectorLists } from "./vector-lists.ts";
import type { FieldData } from "./vector-search.ts";
import { isVector } from "./vector-spec.ts";

const PROBLEMS_MAX = 20;

/** Returns the first problems of a field in which exactly `documents` should have a vector. */
export function checkVectors(field: FieldData, documents: ReadonlySet<number>): string[] {
  const problems: string[] = [];
  try {
    for (const problem of fieldProblems(field, documents).take(PROBLEMS_MAX))
      problems.push(problem);
  } catch (error) {
    if (error !== DAMAGED_FIELD) throw error;
    problems.push("a part of the vector field is missing or malformed");
  }
  return problems;
}

function* fieldProblems(field: FieldData, documents: ReadonlySet<number>): Generator<string> {
  const { spec, vectors, lists } = field;
  const { extent } = vectors;
  for (const document of documents) {
    const vector = document < extent ? vectors.get(document) : undefined;
    if (vector === undefined) yield `document ${document} has no vector`;
    else if (!isVector(spec, vector)) yield `the vector of document ${document} is not finite`;
  }
  for (let document = 0; document < extent; document++)
    if (!documents.has(document) && vectors.get(document) !== undefined)
      yield `document ${document} should have no vector`;
  if (lists === undefined) return;
  const unlisted = new Set(documents);
  if (lists.countLists() > 0) yield* listProblems(field, lists, unlisted);
  for (const document of unlisted) yield `document ${document} is in no list`;
}

/** Removes the documents that it meets from `unlisted`. */
function* listProblems(
  { spec, vectors }: FieldData,
  lists: VectorLists,
  unlisted: Set<number>,
): Generator<string> {
  const { closed, heirs, due } = lists.readHeader();
  const named = new Set([closed, ...heirs, ...due].filter((list) => list !== 0));
  for (const { id: list, isCodeOf } of entriesOf(lists, PartNumber.DIRECTORY)) {
    named.delete(list);
    if (!isCodeOf(lists.centreOf(list))) yield `list ${list} has a wrong code in the directory`;
    for (const entry of entriesOf(lists, list)) {
      const { id } = entry;
      if (!unlisted.delete(id)) yield `document ${id} has a surplus code in list ${list}`;
      if (lists.placeOf(id) !== entry.page) yield `document ${id} has a wrong place`;
      const vector = vectors.get(id);
      if (vector !== undefined && !entry.isCodeOf(pointOf(spec, vector)))
        yield `document ${id} has a wrong code`;
    }
  }
  for (const list of named) yield `list ${list} awaits a sweep, but is not in the directory`;
}

interface ListEntry {
  readonly id: number;
  readonly page: number;
  isCodeOf(point: Point): boolean;
}

function* entriesOf(lists: VectorLists, list: number): Generator<ListEntry> {
  const centre = lists.centreOf(list);
  for (const page of lists.pages.pagesOf(list)) {
    if (page.list !== list) throw DAMAGED_FIELD;
    yield* idsOf(page).map((id, index) => {
      const code = page.codes.codeAt(index);
      const isCodeOf = (point: Point) => Buffer.compare(code, codeOf(id, point, centre)) === 0;
      return { id, page: page.number, isCodeOf };
    });
  }
}
