/**
 * Reads and edits a JSON document by paths. A small value is read whole, and the page splits its text. Of a large container only
 * one page of children is read, so neither the node nor the browser holds the document.
 */
import type { ConsoleReply } from "../../../api/answers.ts";
import { cellOf, errorOf, PIECE_BYTES, type StringStart } from "../database.ts";
import { type Condition, conflict, must, refused, sendChecked } from "../edits.ts";
import type { BrowsedKey } from "../sources.ts";
import { type JsonKind, type JsonStep, kindOfText, pathOf, splitContainer } from "./json-text.ts";

export const CHILDREN_MAX = 100;
/** No command returns a part of an object's names, so an object with more is not listed. */
export const LISTED_MEMBERS_MAX = 100_000;
/** A child of a large container is read whole up to this size. */
const CHILD_BYTES = 16 * 1024;
const LENGTH_COMMANDS: Readonly<Partial<Record<JsonKind, string>>> = {
  object: "JSON.OBJLEN",
  array: "JSON.ARRLEN",
  string: "JSON.STRLEN",
};
const NO_VALUE = "There is no value at this path.";
const SHIFTED = conflict(
  "Another client has changed this element, or shifted the array's indexes.",
);

export interface JsonNode {
  readonly steps: readonly JsonStep[];
  /** Undefined for the top of the view. */
  readonly parent: JsonNode | undefined;
  readonly kind: JsonKind;
  /** Undefined for a large value. */
  readonly text: string | undefined;
  /** Members, elements, or the bytes of a large string. */
  readonly length: number;
  /** About the length of the text; undefined if the user may not ask for it. */
  readonly byteCount: number | undefined;
}

type JsonPlace = Pick<JsonNode, "steps" | "parent">;

export const isContainer = (kind: JsonKind): boolean => kind === "object" || kind === "array";

function nodeOfText({ steps, parent }: JsonPlace, text: string): JsonNode {
  const kind = kindOfText(text);
  const length = isContainer(kind) ? splitContainer(text).length : 0;
  return { steps, parent, kind, text, length, byteCount: text.length };
}

/** Returns the reply for a path's only match; undefined if there is none. Throws the server's error. */
function matchOf(reply: ConsoleReply | undefined): ConsoleReply | undefined {
  const error = errorOf(reply);
  if (error !== undefined) throw new Error(error);
  return (Array.isArray(reply) ? reply[0] : reply) ?? undefined;
}

/** Reads the values of up to `bytesMax` whole, and the lengths of the others. Leaves out places without a value. */
async function readNodes(
  { database, key }: BrowsedKey,
  places: readonly JsonPlace[],
  bytesMax: number,
  signal?: AbortSignal,
): Promise<JsonNode[]> {
  const ask = (commands: string[][]) =>
    database.run(commands, signal, { stringBytesMax: bytesMax + "[]".length });
  const facts = await ask(
    places.flatMap(({ steps }) => [
      ["JSON.TYPE", key, pathOf(steps)],
      ["JSON.DEBUG", "MEMORY", key, pathOf(steps)],
    ]),
  );
  const found = places.flatMap((place, at) => {
    const [type, size] = [matchOf(facts[2 * at]), facts[2 * at + 1]];
    const kind = (type === "integer" ? "number" : type) as JsonKind;
    const byteCount = Array.isArray(size) ? (size[0] as number | undefined) : undefined;
    return type === undefined ? [] : [{ ...place, kind, byteCount }];
  });
  const small = found.filter(({ kind, byteCount }) =>
    byteCount === undefined ? !isContainer(kind) : byteCount <= bytesMax,
  );
  const long = found.filter(({ kind }) => kind in LENGTH_COMMANDS);
  const replies = await ask([
    ...small.map(({ steps }) => ["JSON.GET", key, pathOf(steps)]),
    ...long.map(({ steps, kind }) => [LENGTH_COMMANDS[kind]!, key, pathOf(steps)]),
  ]);
  const lengths = replies.splice(small.length);
  return found.flatMap((node) => {
    const matches = matchOf(replies[small.indexOf(node)]);
    if (typeof matches === "string")
      return matches === "[]" ? [] : nodeOfText(node, matches.slice(1, -1));
    const length = matchOf(lengths[long.indexOf(node)]) as number | undefined;
    return length === undefined ? [] : { ...node, text: undefined, length };
  });
}

/** Has the text if that can be edited. Throws an Error for the user. */
export async function readNode(
  target: BrowsedKey,
  place: JsonPlace,
  signal?: AbortSignal,
): Promise<JsonNode> {
  const [node] = await readNodes(target, [place], PIECE_BYTES - "[]".length, signal);
  if (node === undefined) throw new Error(NO_VALUE);
  return node;
}

/** Returns one page of a container's children, from the child number `first`. */
export async function readChildren(
  target: BrowsedKey,
  parent: JsonNode,
  first: number,
  signal?: AbortSignal,
): Promise<JsonNode[]> {
  const placeOf = (step: JsonStep) => ({ steps: [...parent.steps, step], parent });
  const end = Math.min(first + CHILDREN_MAX, parent.length);
  if (parent.text !== undefined)
    return splitContainer(parent.text)
      .slice(first, end)
      .map(([step, text]) => nodeOfText(placeOf(step), text));
  let steps: JsonStep[] = Array.from({ length: end - first }, (_, at) => first + at);
  if (parent.kind === "object") {
    const command = ["JSON.OBJKEYS", target.key, pathOf(parent.steps)];
    const names = matchOf(
      await target.database.read(command, signal, { stringBytesMax: undefined }),
    );
    steps = ((names ?? []) as string[]).slice(first, end);
  }
  return await readNodes(target, steps.map(placeOf), CHILD_BYTES, signal);
}

/** Returns a piece of a value's text. The node reads all of it, and cuts the reply. */
export async function readPiece(
  { database, key }: BrowsedKey,
  { steps }: JsonNode,
  offset: number,
  signal?: AbortSignal,
): Promise<StringStart> {
  // The reply has brackets around the value.
  const options = { stringBytesMax: PIECE_BYTES, cutFrom: offset + 1 };
  const reply = await database.read(["JSON.GET", key, pathOf(steps)], signal, options);
  if (reply === null || reply === "[]") throw new Error(NO_VALUE);
  const { bytes, length } = cellOf(reply, [], []);
  const piece = typeof reply === "string" ? bytes.slice(offset + 1) : bytes;
  return { bytes: piece.slice(0, Math.max(0, length - 2 - offset)), length: length - 2 };
}

/** A large value is compared by its kind and length. */
function isUnchanged({ steps, kind, text, length }: JsonNode): Condition {
  if (text !== undefined) return must(["JSON.GET", pathOf(steps)], `[${text}]`);
  return must([LENGTH_COMMANDS[kind]!, pathOf(steps)], `${length}`);
}

/** An index on the way still means the same element if that element is unchanged. Without its text, the array's length has to be, too. */
function isInPlace(node: JsonNode): Condition[] {
  const { parent } = node;
  if (parent === undefined) return [];
  const outer = isInPlace(parent);
  // The text of an outer element includes this one.
  if (parent.kind !== "array" || outer.at(-1)?.read[0] === "JSON.GET") return outer;
  const compared = node.text === undefined ? [parent, node] : [node];
  return [...outer, ...compared.map((each) => ({ ...isUnchanged(each), otherwise: SHIFTED }))];
}

function edit(
  target: BrowsedKey,
  node: JsonNode,
  conditions: readonly Condition[],
  write: string[],
) {
  const exists = must(["EXISTS"], "1");
  const isByIndex = node.steps.some((step) => typeof step === "number");
  return sendChecked(target, [exists, ...isInPlace(node), ...conditions], [write], isByIndex);
}

export const changeNode = (target: BrowsedKey, node: JsonNode, text: string) =>
  edit(target, node, [isUnchanged(node)], ["JSON.SET", pathOf(node.steps), text]);

export const deleteNode = (target: BrowsedKey, node: JsonNode) =>
  edit(target, node, [isUnchanged(node)], ["JSON.DEL", pathOf(node.steps)]);

/** Adds a member to an object, or without a name an element to the end of an array. */
export function addChild(target: BrowsedKey, node: JsonNode, text: string, name?: string) {
  const hasKind = must(["JSON.TYPE", pathOf(node.steps)], node.kind);
  if (name === undefined)
    return edit(target, node, [hasKind], ["JSON.ARRAPPEND", pathOf(node.steps), text]);
  const path = pathOf([...node.steps, name]);
  const isAbsent = must(["JSON.TYPE", path], null, refused("This member exists already."));
  return edit(target, node, [hasKind, isAbsent], ["JSON.SET", path, text]);
}
