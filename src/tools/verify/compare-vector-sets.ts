/** Compares vector sets: their settings, and each element's vector and attributes. Graphs and matrices are not compared. */
import type { ByteBudget } from "../../base/memory/byte-budget.ts";
import { dequantize } from "../../base/vectors/quantization.ts";
import {
  QUANTIZATION_NAMES,
  type VectorElement,
  type VectorSetShape,
} from "../../base/vectors/set-shape.ts";
import { PAGE_BYTES, type RemoteValue } from "../remote/remote-value.ts";
import {
  describeVectorSet,
  hasRanges,
  namePages,
  readElements,
} from "../remote/remote-vector-set.ts";
import { holding } from "./compare-modules.ts";
import { type Difference, differs, NOTHING, shown } from "./difference.ts";

/** Servers on other processors round the same VADD differently: by this share of the largest value, or by one of 127 levels. */
const ROUNDING_SHARE = 1e-5;
const LEVEL_SHARE = 1 / 127;

const settingsOf = ({ dimensions, links, quantization }: VectorSetShape): string =>
  `${dimensions} dimensions of ${QUANTIZATION_NAMES[quantization]}, M ${links}`;

function compareElements(
  shape: VectorSetShape,
  name: string,
  a?: VectorElement,
  b?: VectorElement,
): Difference | undefined {
  if (a === undefined || b === undefined)
    return differs("contents", "element", a ? shown(name) : NOTHING, b ? shown(name) : NOTHING);
  if (!a.attributes.equals(b.attributes)) {
    const [ours, theirs] = [a, b].map(({ attributes }) => shown(attributes.toString("latin1")));
    return differs("contents", `attributes of ${shown(name)}`, ours!, theirs!);
  }
  const [ours, theirs] = [dequantize(shape, a), dequantize(shape, b)];
  const largest = ours.reduce((max, value) => Math.max(max, Math.abs(value)), 0);
  const gapMax = largest * (ROUNDING_SHARE + (a.range > 0 ? LEVEL_SHARE : 0));
  const at = ours.findIndex(
    (value, index) =>
      !Object.is(value, theirs[index]) && !(Math.abs(value - theirs[index]!) <= gapMax),
  );
  return at < 0
    ? undefined
    : differs("contents", `dimension ${at} of ${shown(name)}`, `${ours[at]}`, `${theirs[at]}`);
}

export async function compareVectorSets(
  source: RemoteValue,
  target: RemoteValue,
  budget: ByteBudget,
): Promise<Difference | undefined> {
  const [a, b] = await Promise.all([describeVectorSet(source), describeVectorSet(target)]);
  if (settingsOf(a) !== settingsOf(b))
    return differs("contents", "settings", settingsOf(a), settingsOf(b));
  if (a.count !== b.count)
    return differs("contents", "number of elements", `${a.count}`, `${b.count}`);
  const lister = (await hasRanges(target)) ? target : source;
  if (lister === source && !(await hasRanges(source)))
    return differs("opaque", "elements, which neither server can list", `${a.count}`, `${b.count}`);
  return holding(budget, PAGE_BYTES, async () => {
    for await (const names of namePages(lister, a.count)) {
      const [ours, theirs] = await Promise.all([
        readElements(source, names),
        readElements(target, names),
      ]);
      const difference = names
        .map((name, at) => compareElements(a, name, ours[at], theirs[at]))
        .find(Boolean);
      if (difference !== undefined) return difference;
    }
    return undefined;
  });
}
