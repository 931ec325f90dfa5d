/** JSON documents in `dkv check`. The pages of a large one are those of a stream, and check-stream.ts checks them. */
import { CommandError } from "../../base/reply-errors.ts";
import { DEPTH_MAX, isContainer, JsonKind, TEXT_BYTES_MAX } from "../types/json/json-text.ts";
import { parseJson } from "../types/json/scanner.ts";
import { DOCUMENT_ROOT_BYTES, DocumentRoot } from "../types/json/stored-form.ts";
import { StreamTally } from "./check-stream.ts";

/** Returns what is wrong with bytes[start, end), the value of a small document's record. */
export function packedProblem(bytes: Uint8Array, start: number, end: number): string | undefined {
  if (end - start > 1 + TEXT_BYTES_MAX) return "a text that is too long";
  try {
    const { text } = parseJson([bytes.subarray(start + 1, end)], DEPTH_MAX);
    return text.isAt(bytes, start + 1, end) ? undefined : "a text that is not in normal form";
  } catch (error) {
    if (error instanceof CommandError) return "a text that is no JSON";
    throw error;
  }
}

export class DocumentTally extends StreamTally {
  #isRootSound = false;

  override addRoot(value: Uint8Array): void {
    if (value.length !== DOCUMENT_ROOT_BYTES) return;
    const root = new DocumentRoot();
    const { kind, top, namesTop, count, textBytes } = root.load(value, 0);
    this.#isRootSound =
      (isContainer(kind) || kind === JsonKind.STRING) &&
      (kind === JsonKind.OBJECT) === (namesTop !== 0) &&
      count > 0 &&
      count < textBytes;
    this.addRootLinks([top, namesTop, root.free, root.garbage], root.pageBytes);
  }

  override get problem(): string | undefined {
    return this.#isRootSound ? super.problem : "a malformed root";
  }
}
