/** Reads a vector set of a running server. Texts have one character a byte. */
import {
  QUANTIZATION_NAMES,
  type VectorElement,
  type VectorSetShape,
} from "../../base/vectors/set-shape.ts";
import { itemsOf, mapOf } from "../client/reply-value.ts";
import { PAGE_BYTES, type RemoteValue, scoreOf, ValueChanged } from "./remote-value.ts";

const PAGE_LENGTH_MAX = 256;

export async function describeVectorSet(
  value: RemoteValue,
): Promise<VectorSetShape & { count: number }> {
  const reply = await value.read("VINFO");
  if (reply === null) throw new ValueChanged();
  const info = mapOf(reply);
  return {
    count: Number(info.get("size")),
    dimensions: Number(info.get("vector-dim")),
    inputDimensions: Number(info.get("projection-input-dim") ?? 0),
    links: Number(info.get("hnsw-m")),
    quantization: QUANTIZATION_NAMES.indexOf(String(info.get("quant-type"))),
  };
}

/** Redis has VRANGE since 8.4. */
export const hasRanges = async (value: RemoteValue): Promise<boolean> =>
  (await value.askIfKnown(["VRANGE", value.key, "-", "+", "0"])) !== undefined;

/** REQUIRES: hasRanges(). */
export async function* namePages(
  value: RemoteValue,
  count: number,
): AsyncGenerator<readonly string[]> {
  const fitting = Math.floor((PAGE_BYTES * count) / (1 + (await value.weigh()).bytes));
  // No range can begin after the empty name, so that must not end a page.
  const length = Math.max(2, Math.min(PAGE_LENGTH_MAX, fitting));
  for (let start = "-"; ;) {
    const names = itemsOf<string>(await value.read("VRANGE", start, "+", `${length}`));
    if (names.length > 0) yield names;
    if (names.length < length) return;
    start = `(${names.at(-1)}`;
  }
}

/** Returns undefined for each name that the set lacks. */
export async function readElements(
  value: RemoteValue,
  names: readonly string[],
): Promise<(VectorElement | undefined)[]> {
  const replies = await value.ask(
    ...names.flatMap((name) => [
      ["VEMB", value.key, name, "RAW"],
      ["VGETATTR", value.key, name],
    ]),
  );
  return names.map((name, at) => {
    if (replies[2 * at] === null) return undefined;
    const [, vector, norm, range = "0"] = itemsOf<string>(replies[2 * at]);
    return {
      vector: Buffer.from(vector!, "latin1"),
      norm: scoreOf(norm),
      range: scoreOf(range),
      name: Buffer.from(name, "latin1"),
      attributes: Buffer.from(String(replies[2 * at + 1] ?? ""), "latin1"),
    };
  });
}
