/** The vectors of the benchmark, and their true neighbours. */
import { readFileSync } from "node:fs";
import { Distances } from "../../src/search/vectors/distances.ts";
import { IdHeap } from "../../src/search/vectors/id-heap.ts";
import { SetupError } from "../harness.ts";
import { Random } from "../load/random.ts";

export const DIMENSIONS = 384;
export const NEIGHBOURS = 10;
const ROW_BYTES = 4 * DIMENSIONS;
const SPEC = {
  algorithm: "FLAT",
  type: "FLOAT32",
  dimensions: DIMENSIONS,
  metric: "COSINE",
} as const;
/** The share of a second embedding in a derived vector. */
const ADMIXTURE = 0.7;

const floatsOf = (row: Buffer) => new Float32Array(row.buffer, row.byteOffset, DIMENSIONS);

function noise(rowCount: number): Buffer {
  const random = new Random(1);
  return Buffer.from(new Float32Array(rowCount * DIMENSIONS).map(() => random.unit() - 0.5).buffer);
}

export class Embeddings {
  readonly documents: Buffer[] = [];
  /** Taken evenly from the file. None is a document. */
  readonly queries: Buffer[] = [];

  /** Without a file the vectors are noise. REQUIRES: queryCount divides documentCount. */
  constructor(path: string | undefined, documentCount: number, queryCount: number) {
    const rowCount = documentCount + queryCount;
    const file = path === undefined ? noise(rowCount) : readFileSync(path);
    if (file.length < rowCount * ROW_BYTES)
      throw new SetupError(`${path} needs ${rowCount} rows of ${DIMENSIONS} floats`);
    for (let row = 0; row < rowCount; row++) {
      const rows = row % (rowCount / queryCount) === 0 ? this.queries : this.documents;
      rows.push(file.subarray(row * ROW_BYTES, (row + 1) * ROW_BYTES));
    }
  }

  /** Documents beyond the file get a mixture of two embeddings. */
  vectorOf(document: number): Buffer {
    const { documents } = this;
    if (document < documents.length) return documents[document]!;
    const mixed = floatsOf(documents[document % documents.length]!).slice();
    const other = floatsOf(documents[new Random(document).below(documents.length)]!);
    for (let index = 0; index < DIMENSIONS; index++) mixed[index]! += ADMIXTURE * other[index]!;
    return Buffer.from(mixed.buffer);
  }

  /** Returns each query's nearest among `documents`, by the distances of FLAT. */
  neighboursOf(queries: readonly Buffer[], documents: readonly number[]): number[][] {
    const heaps = queries.map(() => new IdHeap());
    for (const document of documents) {
      const distances = new Distances(SPEC, this.vectorOf(document));
      heaps.forEach((heap, index) => {
        const key = -distances.to(queries[index]!, 0);
        if (heap.size < NEIGHBOURS || key > heap.topKey) heap.push(key, document);
        if (heap.size > NEIGHBOURS) heap.pop();
      });
    }
    return heaps.map((heap) => Array.from({ length: heap.size }, () => heap.pop()));
  }
}

export function recallOf(found: readonly number[][], truth: readonly number[][]): number {
  const met = truth.flatMap((documents, query) =>
    documents.filter((document) => found[query]!.includes(document)),
  );
  return met.length / truth.flat().length;
}
