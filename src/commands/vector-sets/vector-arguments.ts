/** The arguments that the commands of vector sets share, and their replies of numbers and attributes. */
import { CommandError } from "../../base/reply-errors.ts";
import { doubleAt, formatShortest } from "../../base/text/double.ts";
import { floatsOf } from "../../base/vectors/quantization.ts";
import { SET_DIMENSIONS_MAX } from "../../base/vectors/set-shape.ts";
import { integerArgument, isWord } from "../../execution/arguments.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import type { VectorSet } from "../../store/types/vector-sets/vector-set.ts";
import { countLookup } from "../shared/lookups.ts";

export const INVALID_VECTOR = "ERR invalid vector specification";
export const EF_MAX = 1_000_000;

export function refuse(message: string): never {
  throw new CommandError(message);
}

export const wrongArity = (command: string): string =>
  `ERR wrong number of arguments for '${command}' command`;

export const wrongDimensions = (given: number, wanted: number): string =>
  `ERR Vector dimension mismatch - got ${given} but set has ${wanted}`;

export const wrongInput = (given: number, wanted: number): string =>
  `ERR Input dimension mismatch for projection - got ${given} but projection expects ${wanted}`;

export const bytesAt = ({ bytes, starts, ends }: Request, index: number): Buffer =>
  bytes.subarray(starts[index]!, ends[index]!);

/** Returns NaN if the argument is no number. */
export const numberAt = ({ bytes, starts, ends }: Request, index: number): number =>
  doubleAt(bytes, starts[index]!, ends[index]!);

/** `what` names the argument in the error. */
export function positiveAt(
  request: Request,
  index: number,
  what: string,
  max = Number.POSITIVE_INFINITY,
): number {
  const value = integerArgument(request, index);
  return value > 0 && value <= max ? value : refuse(`ERR invalid ${what}`);
}

/** Reads `FP32 blob` or `VALUES count value…`. Returns the index of the next argument, too. */
export function vectorAt(request: Request, index: number): { values: Float32Array; next: number } {
  if (index + 1 >= request.count) refuse(INVALID_VECTOR);
  if (isWord(request, index, "fp32")) {
    const blob = bytesAt(request, index + 1);
    if (blob.length === 0 || blob.length % 4 !== 0 || blob.length > 4 * SET_DIMENSIONS_MAX)
      refuse(INVALID_VECTOR);
    return { values: floatsOf(blob), next: index + 2 };
  }
  if (!isWord(request, index, "values")) refuse(INVALID_VECTOR);
  const first = index + 2;
  const count = positiveAt(
    request,
    index + 1,
    "vector specification",
    Math.min(SET_DIMENSIONS_MAX, request.count - first),
  );
  const values = new Float32Array(count).map((_, at) => numberAt(request, first + at));
  if (values.includes(Number.NaN)) refuse(INVALID_VECTOR);
  return { values, next: first + count };
}

export function openForRead(context: CommandContext): VectorSet {
  const set = context.store.vectorSet.open();
  countLookup(context, set.exists);
  return set;
}

export function replyNumber(reply: ReplyWriter, value: number): void {
  reply.double(Number.isNaN(value) ? "nan" : formatShortest(value));
}

export function replyAttributes(reply: ReplyWriter, attributes: Buffer | undefined): void {
  if (attributes === undefined || attributes.length === 0) reply.nullBulk();
  else reply.bulkBytes(attributes);
}
