/**
 * VADD. Beside Redis's forms it has one for `dkv import`, which keeps the bits of a quantized vector:
 *
 *     VADD key STORED shape element      as in base/vectors/set-shape.ts; a matrix for a new set may follow the shape
 */
import { project, quantize } from "../../base/vectors/quantization.ts";
import {
  decodeElement,
  decodeShape,
  elementExcess,
  isSoundShape,
  LINKS_MAX,
  LINKS_MIN,
  matrixBytesOf,
  Quantization,
  SET_SHAPE_BYTES,
  shapeExcess,
  type VectorElement,
  type VectorSetShape,
} from "../../base/vectors/set-shape.ts";
import { isWord } from "../../execution/arguments.ts";
import { endStep } from "../../execution/command-steps.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import { NO_BYTES } from "../../store/types/collections/page.ts";
import type { VectorSet } from "../../store/types/vector-sets/vector-set.ts";
import { selectCollection } from "../shared/collection-arguments.ts";
import {
  bytesAt,
  EF_MAX,
  INVALID_VECTOR,
  positiveAt,
  refuse,
  vectorAt,
  wrongArity,
  wrongDimensions,
  wrongInput,
} from "./vector-arguments.ts";

const DEFAULT_LINKS = 16;
/** By Quantization. */
const QUANTIZATION_WORDS = ["noquant", "q8", "bin"];

interface Addition {
  readonly shape: VectorSetShape;
  readonly matrix?: Buffer | undefined;
  readonly element: VectorElement;
  readonly keepsAttributes: boolean;
}

function optionsFrom(request: Request, first: number) {
  let links = DEFAULT_LINKS;
  let quantization: number = Quantization.INT8;
  let attributes: Buffer | undefined;
  for (let at = first; at < request.count; at++) {
    const takes = (word: string) => at + 1 < request.count && isWord(request, at, word);
    const named = QUANTIZATION_WORDS.findIndex((word) => isWord(request, at, word));
    if (named >= 0) quantization = named;
    else if (takes("ef")) positiveAt(request, ++at, "EF", EF_MAX);
    else if (takes("m")) links = positiveAt(request, ++at, "M", LINKS_MAX);
    else if (takes("setattr")) attributes = bytesAt(request, ++at);
    else if (!isWord(request, at, "cas")) refuse("ERR invalid option after element");
    if (links < LINKS_MIN) refuse("ERR invalid M");
  }
  return { links, quantization, attributes };
}

/** Opens the set, which has to be missing or of the asked shape. */
function openAs(set: VectorSet, asked: VectorSetShape): void {
  if (!set.open().exists) {
    const excess = shapeExcess(asked);
    if (excess !== undefined) refuse(excess);
    return;
  }
  const { quantization, links, dimensions, inputDimensions } = set.shape;
  if (asked.quantization !== quantization)
    refuse("ERR asked quantization mismatch with existing vector set");
  if (asked.links !== links) refuse("ERR asked M value mismatch with existing vector set");
  const given = asked.inputDimensions || asked.dimensions;
  const reduced = asked.inputDimensions === 0 ? 0 : asked.dimensions;
  if ((inputDimensions === 0 ? given : reduced) !== dimensions)
    refuse(wrongDimensions(given, dimensions));
  if (asked.inputDimensions === inputDimensions) return;
  if (inputDimensions === 0) refuse("ERR cannot add projection to existing set without projection");
  refuse(wrongInput(given, inputDimensions));
}

function usualAddition(request: Request, set: VectorSet): Addition {
  const reduced = isWord(request, 2, "reduce") ? positiveAt(request, 3, "vector specification") : 0;
  const { values, next } = vectorAt(request, reduced === 0 ? 2 : 4);
  if (reduced > values.length) refuse(INVALID_VECTOR);
  if (next === request.count) refuse(wrongArity("VADD"));
  const { links, quantization, attributes } = optionsFrom(request, next + 1);
  const inputDimensions = reduced === 0 ? 0 : values.length;
  const shape = { dimensions: reduced || values.length, inputDimensions, links, quantization };
  openAs(set, shape);
  const kept =
    reduced === 0 ? values : project(values, reduced, set.exists ? set.readMatrix() : undefined);
  const element = {
    ...quantize(shape, kept),
    name: bytesAt(request, next),
    attributes: attributes ?? NO_BYTES,
  };
  return { shape, element, keepsAttributes: attributes === undefined };
}

function storedAddition(request: Request, set: VectorSet): Addition {
  const head = bytesAt(request, 3);
  if (request.count !== 5 || head.length < SET_SHAPE_BYTES) refuse(INVALID_VECTOR);
  const shape = decodeShape(head);
  const matrix = head.length === SET_SHAPE_BYTES ? undefined : head.subarray(SET_SHAPE_BYTES);
  if (!isSoundShape(shape) || (matrix !== undefined && matrix.length !== matrixBytesOf(shape)))
    refuse(INVALID_VECTOR);
  const element = decodeElement(shape, bytesAt(request, 4)) ?? refuse(INVALID_VECTOR);
  openAs(set, shape);
  return { shape, matrix, element, keepsAttributes: false };
}

export function vadd(context: CommandContext): void {
  if (!selectCollection(context, 1)) return;
  const { store, request, reply } = context;
  const set = store.vectorSet;
  const read = isWord(request, 2, "stored") ? storedAddition : usualAddition;
  const { shape, matrix, element, keepsAttributes } = read(request, set);
  const excess = elementExcess(element);
  if (excess !== undefined) refuse(excess);
  const number = set.numberOf(element.name);
  const { attributes } = number !== undefined && keepsAttributes ? set.element(number) : element;
  if (!set.exists) set.create(shape, matrix);
  const index = indexesOf(store).vectorSets.ofOpenSet();
  index.put(number, { ...element, attributes });
  set.save();
  if (index.parts.isStepOver || shape.inputDimensions > 0) endStep(context);
  reply.boolean(number === undefined);
}
