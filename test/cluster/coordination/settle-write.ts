/** Finds out how a write of unknown outcome ended. The tests use it to show that a Coordinator's contract allows this. */
import type {
  Coordinator,
  Document,
  Unavailable,
} from "../../../src/cluster/coordination/coordinator.ts";

/**
 * `applied`: the document carries the caller's mark. `superseded`: others wrote it since, so whether the write was
 * among them no longer matters: nothing may be built on it. `missing`: no such document.
 */
export type SettledWrite =
  | { readonly kind: "applied"; readonly document: Document }
  | { readonly kind: "not applied"; readonly document: Document }
  | { readonly kind: "superseded"; readonly document: Document }
  | { readonly kind: "missing" }
  | Unavailable;

/**
 * How a write from `version` that answered `unknown` ended. `isOwn` looks for a mark that only this write leaves,
 * such as its claim id. `unavailable`: ask again later. Every other answer is final: the read is fresh, so the write
 * comes before it or never.
 */
export async function settleWrite(
  coordinator: Coordinator,
  path: string,
  version: number,
  isOwn: (document: Document) => boolean,
): Promise<SettledWrite> {
  const read = await coordinator.read(path, { fresh: true });
  if (read.kind !== "ok") return read;
  if (read.version === version) return { kind: "not applied", document: read };
  if (read.version > version && isOwn(read)) return { kind: "applied", document: read };
  // The one write after `version` is somebody else's; or there were more, or the document is another one.
  const kind = read.version === version + 1 ? "not applied" : "superseded";
  return { kind, document: read };
}
