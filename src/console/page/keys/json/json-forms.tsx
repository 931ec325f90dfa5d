/** The forms that change a JSON document at a path. */
import { countOf } from "../../ui/figures.ts";
import { PIECE_BYTES } from "../database.ts";
import type { EditForm } from "../edit-form.tsx";
import { JSON_VALUE, Subject } from "../forms.tsx";
import type { BrowsedKey } from "../sources.ts";
import { indentTokens } from "../spelling.ts";
import {
  addChild,
  changeNode,
  deleteNode,
  isContainer,
  type JsonNode,
  readNode,
} from "./json-nodes.ts";
import { pathOf, visibleJson } from "./json-text.ts";

export const childNoun = ({ kind }: JsonNode): string => (kind === "object" ? "member" : "element");

const subjectOf = ({ steps }: JsonNode) => <Subject label="Path" string={pathOf(steps)} />;

export async function nodeForm(target: BrowsedKey, shown: JsonNode): Promise<EditForm> {
  const node = shown.text === undefined ? await readNode(target, shown) : shown;
  if (node.text === undefined)
    throw new Error(
      `The console changes no value beyond ${PIECE_BYTES >> 10} KiB. Edit its parts, or use a client.`,
    );
  return {
    title: "Edit the value",
    intro: subjectOf(node),
    fields: [{ ...JSON_VALUE, initial: indentTokens(visibleJson(node.text)) }],
    action: "Save",
    done: "The value was saved.",
    submit: ({ json }) => changeNode(target, node, json!),
  };
}

export function childForm(target: BrowsedKey, node: JsonNode, onDone: () => void): EditForm {
  const isObject = node.kind === "object";
  return {
    title: isObject ? "Add a member" : "Append an element",
    intro: subjectOf(node),
    fields: isObject ? [{ name: "name", label: "Name", kind: "line" }, JSON_VALUE] : [JSON_VALUE],
    action: "Add",
    done: `The ${childNoun(node)} was added.`,
    submit: ({ name, json }) => addChild(target, node, json!, name),
    onDone,
  };
}

export function deleteNodeForm(target: BrowsedKey, node: JsonNode): EditForm {
  return {
    title: "Delete the value?",
    intro: (
      <>
        {subjectOf(node)}
        <p>
          {isContainer(node.kind) && `It has ${countOf(node.length, childNoun(node))}. `}This cannot
          be undone.
        </p>
      </>
    ),
    action: "Delete",
    done: "The value was deleted.",
    isDanger: true,
    submit: () => deleteNode(target, node),
  };
}
