/** The content of a vector set in `dkv check`: names lead to their elements, counts add up, and each listed element has its one code. */
import { matrixBytesOf } from "../../base/vectors/set-shape.ts";
import { codeOf } from "../vectors/codes.ts";
import { PartNumber } from "../vectors/field-parts.ts";
import { idsOf } from "../vectors/list-pages.ts";
import type { Point } from "../vectors/points.ts";
import type { SetIndex } from "./set-index.ts";

function problemOfCode(
  { lists }: SetIndex,
  known: ReadonlySet<number>,
  number: number,
  point: Point,
): string | undefined {
  const page = lists.pages.page(lists.placeOf(number));
  if (page === undefined || !known.has(page.list) || !idsOf(page).includes(number))
    return `element ${number} is in no list`;
  const code = page.codes.codeAt(idsOf(page).indexOf(number));
  const isRight = Buffer.compare(code, codeOf(number, point, lists.centreOf(page.list))) === 0;
  return isRight ? undefined : `element ${number} has a wrong code`;
}

/** Returns the first problem of the open set. Throws a Refusal for a missing part. */
export function problemOfSet(index: SetIndex): string | undefined {
  const { set } = index;
  const { pages } = index.lists;
  const { count, listedCount } = set.root;
  const lists = new Set(
    listedCount === 0 ? [] : pages.pagesOf(PartNumber.DIRECTORY).flatMap(idsOf),
  );
  const codeCount = lists
    .values()
    .flatMap((list) => pages.pagesOf(list))
    .reduce((sum, page) => sum + page.count, 0);
  let attributesCount = 0;
  for (let number = 0; number < count; number++) {
    const element = set.element(number);
    const { name } = element;
    if (set.numberOf(name) !== number || !set.nameAt(set.rankOf(name, false)).equals(name))
      return `no name leads to element ${number}`;
    const problem =
      number < listedCount
        ? problemOfCode(index, lists, number, index.pointOf(element))
        : undefined;
    if (problem !== undefined) return problem;
    if (element.attributes.length > 0) attributesCount++;
  }
  if ((set.readMatrix()?.length ?? matrixBytesOf(set.shape)) !== matrixBytesOf(set.shape))
    return "its matrix has a wrong length";
  return codeCount === listedCount && attributesCount === set.root.attributesCount
    ? undefined
    : "its counts do not add up";
}
