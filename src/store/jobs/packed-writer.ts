/** Writes the only page of a new small set, hash or sorted set from its distinct elements. They are sorted once, and none is searched. */
import { mergeSort } from "../../base/bytes/merge-sort.ts";
import {
  nameHash,
  type Page,
  PageContent,
  SCORE_BYTES,
  stringBytes,
  writeScore,
  writeString,
} from "../types/collections/page.ts";
import type { JobElement } from "./element.ts";
import type { ElementTable } from "./element-table.ts";

/** Bytes of the element's body in such a page, which holds long strings, too. */
export const packedBodyBytes = (content: PageContent, element: JobElement): number => {
  const nameBytes = stringBytes(element.to - element.from);
  if (content === PageContent.HASH)
    return nameBytes + stringBytes(element.valueTo - element.valueFrom);
  return content === PageContent.SET ? nameBytes : nameBytes + SCORE_BYTES;
};

function sortedIndexes(count: number, compare: (a: number, b: number) => number): Uint32Array {
  const indexes = new Uint32Array(count);
  for (let index = 0; index < count; index++) indexes[index] = index;
  if (count > 1) mergeSort(indexes, compare);
  return indexes;
}

/**
 * As in Redis, the `integerCount` integers that a set begins with are sorted.
 * REQUIRES: the page is empty, the elements fit, and no field expires.
 */
export function writePacked(page: Page, elements: ElementTable, integerCount: number): void {
  const sorted =
    page.content === PageContent.SORTED_SET
      ? sortedIndexes(elements.count, (a, b) => elements.compareScored(a, b))
      : sortedIndexes(integerCount, (a, b) => elements.compareIntegers(a, b));
  page.reserve(elements.count);
  for (let at = 0; at < elements.count; at++)
    append(page, elements.show(at < sorted.length ? sorted[at]! : at));
}

const append = (page: Page, element: JobElement): void => {
  const { content } = page;
  const { bytes, from, to } = element;
  const start = page.insert(
    page.count,
    packedBodyBytes(content, element),
    nameHash(bytes, from, to) | 0,
  );
  const at = writeString(page.bytes, start, bytes, from, to);
  // −0 becomes 0.
  if (content === PageContent.SORTED_SET) writeScore(page.bytes, at, element.score + 0);
  if (content === PageContent.HASH)
    writeString(page.bytes, at, element.valueBytes, element.valueFrom, element.valueTo);
};
