/** Builds the trees of a document from the parts of its text (text-parts.ts). */

import {
  DEPTH_MAX,
  type JsonText,
  lastingText,
  MEMBER_NAME_BYTES_MAX,
} from "../../../base/json/json-text.ts";
import { emptyTextOf, type TextPart } from "../../../base/json/text-parts.ts";
import { CommandError } from "../../../base/reply-errors.ts";
import type { JsonDocument } from "./document.ts";
import { parseJson } from "./scanner.ts";
import { JsonTree, type JsonValue } from "./stored-form.ts";

const LONG_NAME = new CommandError(
  `ERR invalid JSON: a name has at most ${MEMBER_NAME_BYTES_MAX} bytes`,
);

function nameOf(quoted: Buffer): JsonText {
  const name = parseJson([quoted], 0).text.inner;
  if (name.textBytes > MEMBER_NAME_BYTES_MAX) throw LONG_NAME;
  return name;
}

export class PartsBuilder {
  readonly #document: JsonDocument;
  /** The unfinished values with their names, the outermost first. */
  readonly #open: { readonly tree: JsonTree; readonly name: Buffer | undefined }[] = [];
  /** The document's value, after the last part. */
  value: JsonValue | undefined = undefined;

  constructor(document: JsonDocument) {
    this.#document = document;
  }

  /** A unit works on a copy, since it may be taken back. */
  copy(): PartsBuilder {
    const copy = new PartsBuilder(this.#document);
    for (const { tree, name } of this.#open) copy.#open.push({ tree: tree.copy(), name });
    return copy;
  }

  /** Throws a CommandError if the part is no JSON. */
  add(part: TextPart): void {
    const open = this.#open;
    if (part.type === "open") open.push({ tree: new JsonTree(part.kind), name: part.name });
    else if (part.type === "close") {
      const { tree, name } = open.pop()!;
      this.#store(name, tree.count === 0 ? lastingText(emptyTextOf(tree.kind)) : tree);
    } else {
      const { text } = parseJson([part.text], DEPTH_MAX - open.length);
      if (part.type === "piece") this.#document.trees.extend(open.at(-1)!.tree, text.inner);
      else this.#store(part.name, this.#document.editor.storable(text));
    }
  }

  #store(name: Buffer | undefined, value: JsonValue): void {
    const { trees } = this.#document;
    const tree = this.#open.at(-1)?.tree;
    if (tree === undefined) this.value = value;
    else if (name === undefined) trees.insert(tree, tree.count, value);
    else trees.free(trees.set(tree, nameOf(name), value));
  }
}
