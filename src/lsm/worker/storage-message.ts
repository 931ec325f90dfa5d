/**
 * What the event loop and the storage Worker say to each other, and errors in a form that postMessage keeps.
 */

import { AssertionError } from "../../base/assert.ts";
import { CorruptionError, DiskError, DiskFullError } from "../../base/errors.ts";
import type { PageRange } from "../../base/memory/memory-pages.ts";
import { joined, piecesOf } from "../manifest/level-pieces.ts";
import type { TableMeta, VersionState } from "../manifest/version-edit.ts";
import type { PlainError, StorageJob, StorageResult } from "./storage-job.ts";

export type WorkerRequest =
  /** Memory for the whole process, and files of tables for this thread. */
  | { readonly kind: "budget"; readonly memoryBytes: number; readonly openTablesMax: number }
  | {
      readonly kind: "job";
      readonly id: number;
      readonly job: StorageJob;
      readonly levels?: PackedLevels;
    }
  | { readonly kind: "touch"; readonly pages: PageRange }
  | { readonly kind: "close" };

export type WorkerResponse =
  | { readonly kind: "ready"; readonly blockingCall: Int32Array }
  | { readonly kind: "done"; readonly id: number; readonly result: StorageResult }
  | { readonly kind: "failed"; readonly id: number; readonly error: PlainError }
  | { readonly kind: "closed" };

/** The pieces of each level. A number stands for a piece of the levels that were sent before. */
type PackedLevels = readonly (readonly (number | readonly TableMeta[])[])[];

/** One end of the way to a Worker. A job that names all tables is sent with only the pieces that have changed. */
export class SentLevels {
  #pieces: readonly (readonly TableMeta[])[] = [];

  pack(levels: VersionState["levels"]): PackedLevels {
    const numbers = new Map(this.#pieces.map((piece, at) => [piece, at]));
    this.#pieces = levels.flatMap(piecesOf);
    return levels.map((level) => piecesOf(level).map((piece) => numbers.get(piece) ?? piece));
  }

  unpack(packed: PackedLevels): VersionState["levels"] {
    const levels = packed.map((level) =>
      level.map((piece) => (typeof piece === "number" ? this.#pieces[piece]! : piece)),
    );
    this.#pieces = joined(levels);
    return levels.map(joined);
  }
}

export function plainError(error: Error): PlainError {
  return {
    name: error.name,
    message: error.message,
    stack: error.stack,
    path: "path" in error ? String(error.path) : undefined,
    offset: "offset" in error && typeof error.offset === "number" ? error.offset : undefined,
  };
}

/** The error of the same class; its message already names the place. */
export function reviveError(plain: PlainError): Error {
  const error = construct(plain);
  error.message = plain.message;
  if (plain.stack !== undefined) error.stack = plain.stack;
  return error;
}

function construct(plain: PlainError): Error {
  const path = plain.path ?? "";
  const place = plain.offset === undefined ? { path } : { path, offset: plain.offset };
  switch (plain.name) {
    case "CorruptionError":
      return new CorruptionError(plain.message, place);
    case "DiskError":
      return new DiskError(plain.message, place);
    case "DiskFullError":
      return new DiskFullError(plain.message, place);
    case "AssertionError":
      return new AssertionError(plain.message);
    default:
      return new Error(plain.message);
  }
}
