/** Turns the text of an array, an object or a string into a tree, and each long value in it too. It can pause between two items. */
import {
  COMMA,
  isCloser,
  JsonKind,
  JsonText,
  QUOTE,
  TEXT_BYTES_MAX,
  valueEnd,
} from "../../../base/json/json-text.ts";
import { JsonTree, type JsonValue } from "./stored-form.ts";
import type { ValueTrees } from "./value-trees.ts";

interface Unfinished {
  readonly tree: JsonTree;
  /** Its name in its parent, if that is an object. */
  readonly name: JsonText | undefined;
}

export class TreeBuilder {
  readonly #trees: ValueTrees;
  readonly #text: JsonText;
  #at: number;
  /** The outermost comes first, and stays. */
  readonly #open: Unfinished[];

  constructor(trees: ValueTrees, text: JsonText) {
    this.#trees = trees;
    this.#text = text;
    this.#at = text.start + 1;
    this.#open = [{ tree: new JsonTree(text.kind), name: undefined }];
  }

  get tree(): JsonTree {
    return this.#open[0]!.tree;
  }

  get isDone(): boolean {
    return this.#at >= this.#text.end - 1;
  }

  /** A unit works on a copy, since it may be taken back. */
  copy(): TreeBuilder {
    const copy = new TreeBuilder(this.#trees, this.#text);
    copy.#at = this.#at;
    for (const [depth, { tree, name }] of this.#open.entries())
      copy.#open[depth] = { tree: tree.copy(), name };
    return copy;
  }

  /** Continues for about so many bytes of text, or so many items. */
  build(byteCount = Infinity, itemCount = Infinity): this {
    const { bytes, end } = this.#text;
    const stop = Math.min(end - 1, this.#at + byteCount);
    for (let count = 0; this.#at < stop && count < itemCount; count++) {
      const { tree, name } = this.#open.at(-1)!;
      const isString = tree.kind === JsonKind.STRING;
      if (isString ? bytes[this.#at] === QUOTE : isCloser(bytes[this.#at]!)) {
        this.#at++;
        this.#open.pop();
        this.#add(name, tree);
      } else if (isString) this.#at = this.#trees.addPiece(tree, bytes, this.#at, end);
      else this.#readChild(tree);
    }
    return this;
  }

  #readChild(parent: JsonTree): void {
    const { bytes, end } = this.#text;
    let from = bytes[this.#at] === COMMA ? this.#at + 1 : this.#at;
    let name: JsonText | undefined;
    if (parent.kind === JsonKind.OBJECT) {
      name = new JsonText(bytes, from + 1, valueEnd(bytes, from, end) - 1);
      from = name.end + 2;
    }
    this.#at = valueEnd(bytes, from, Math.min(end, from + TEXT_BYTES_MAX + 1));
    if (this.#at - from <= TEXT_BYTES_MAX) this.#add(name, new JsonText(bytes, from, this.#at));
    else {
      this.#open.push({ tree: new JsonTree(bytes[from]!), name });
      this.#at = from + 1;
    }
  }

  #add(name: JsonText | undefined, value: JsonValue): void {
    const { tree } = this.#open.at(-1)!;
    if (name === undefined) this.#trees.insert(tree, tree.count, value);
    else this.#trees.free(this.#trees.set(tree, name, value));
  }
}
