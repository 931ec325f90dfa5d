/** A whole document from its text and to its text, within a job. */
import { MODULES_FORMAT } from "../../../base/record/formats.ts";
import type { Job, Outlet, Steps } from "../../jobs/job.ts";
import { StagedParts } from "../../jobs/staged-parts.ts";
import { optionalParts } from "../../records/long-keys.ts";
import { PAGE_BYTES } from "../streams/item-tree.ts";
import type { JsonDocument } from "./document.ts";
import { DEPTH_MAX, type JsonText, TEXT_BYTES_MAX } from "./json-text.ts";
import { readerInJob, type TextSink } from "./reader.ts";
import { JsonScanner, type ParsedJson } from "./scanner.ts";
import { TreeBuilder } from "./tree-builder.ts";
import { ownValue } from "./value-trees.ts";

const SCANNED_BYTES = 64 * 1024;
const BUILT_BYTES = 64 * 1024;
const BUILT_ITEMS = 1024;

export interface BuiltDocument {
  /** Makes it the value of the job's target, whatever that is now. REQUIRES: the command's unit is open. */
  save(expiry: number): void;
}

/** Throws a CommandError if the text is no JSON. */
export function* scanInSteps(
  job: Job,
  pieces: readonly Uint8Array[],
  depthMax: number,
): Steps<ParsedJson> {
  const scanner = new JsonScanner(pieces, depthMax, (bytes) => {
    job.use(bytes);
    job.settleMemory();
  });
  while (!scanner.scan(SCANNED_BYTES)) yield;
  return scanner;
}

/** Builds the job's target. Throws a CommandError, before it writes, if the text is no JSON. */
export function* buildDocument(
  job: Job,
  document: JsonDocument,
  pieces: readonly Uint8Array[],
  depthMax = DEPTH_MAX,
): Steps<BuiltDocument> {
  const { text } = yield* scanInSteps(job, pieces, depthMax);
  if (text.textBytes > TEXT_BYTES_MAX) return yield* stagePages(job, document, text);
  return {
    save(expiry) {
      job.selectTarget();
      document.replace(text);
      document.expiry = expiry;
      document.save();
    },
  };
}

function* stagePages(job: Job, document: JsonDocument, text: JsonText): Steps<BuiltDocument> {
  const { records } = job.parts;
  const staged = new StagedParts(job);
  yield () => records.raiseFormat(MODULES_FORMAT);
  yield* staged.flush();
  const byteCount = Math.min(BUILT_BYTES, records.unitBytesMax / 8);
  // Each member may change a page of the names.
  const itemCount = optionalParts(
    BUILT_ITEMS,
    job.target!.length + PAGE_BYTES,
    records.unitBytesMax,
  );
  let builder = new TreeBuilder(document.trees, text);
  let root: Buffer | undefined;
  while (!builder.isDone)
    yield () => {
      job.selectTarget();
      document.openStaged(job.stagedVersion, root);
      const next = builder.copy().build(byteCount, itemCount);
      root = document.saveStaged(next.tree);
      builder = next;
    };
  return { save: (expiry) => staged.publish(root!, expiry) };
}

/** Passes the text of the document at `key` to `sink`. */
export function* writeDocument(
  job: Job,
  document: JsonDocument,
  key: Buffer,
  sink: TextSink,
  outlet: Outlet,
): Steps {
  const reader = readerInJob(job, document, key);
  yield* reader.write(yield* reader.access(() => ownValue(document.value!)), sink, outlet);
}
