/** A JSON document as a tree that folds. A container reads its children when it opens, and drops them when it closes. */
import { useMemo, useState } from "preact/hooks";
import { showBytes, textOfBytes } from "../../bytes.ts";
import { bytesText, countOf, countText } from "../../ui/figures.ts";
import { Button, Dialog, Empty, Notice } from "../../ui/parts.tsx";
import { SearchBox, ViewSwitch } from "../controls.tsx";
import { PIECE_BYTES, PREVIEW_BYTES } from "../database.ts";
import type { ValueProps } from "../element-table.tsx";
import { Subject } from "../forms.tsx";
import { moveFocus } from "../key-list.tsx";
import { useKept } from "../paging.tsx";
import { indentTokens } from "../spelling.ts";
import { Preview, RangeSteps, StringViewer } from "../string-views.tsx";
import { childForm, childNoun, deleteNodeForm, nodeForm } from "./json-forms.tsx";
import {
  CHILDREN_MAX,
  isContainer,
  type JsonNode,
  LISTED_MEMBERS_MAX,
  readChildren,
  readNode,
  readPiece,
} from "./json-nodes.ts";
import { pathOf, stepsOf, visibleJson } from "./json-text.ts";
import "./json.css";

/** The children of the top are open at first if it has at most this many, and they have, too. */
const FEW_CHILDREN = 12;
/** A deeper container opens as the top of the view, since its rows would have no room. */
const DEPTH_MAX = 12;

interface NodeProps extends Omit<ValueProps, "version"> {
  readonly node: JsonNode;
  readonly depth: number;
  goTo(path: string): void;
  /** Shows a value in full. */
  show(node: JsonNode): void;
}

const startOf = (bytes: string) => ({ bytes, length: bytes.length });

function Children({ node, depth, ...props }: NodeProps) {
  const [wanted, setWanted] = useState(0);
  const first = wanted < node.length ? wanted : 0;
  // Each read of the parent makes a new node, whose children have to be read again.
  const reads = useMemo(() => ({ count: 0 }), []);
  const version = useMemo(() => reads.count++, [node]);
  const { value, error } = useKept(
    (signal) => readChildren(props.target, node, first, signal),
    [version, first],
  );
  if (error !== undefined) return <Notice tone="bad">{error}</Notice>;
  return (
    <ul>
      {node.length > CHILDREN_MAX && (
        <li>
          <RangeSteps
            label={`Pages of ${showBytes(pathOf(node.steps))}`}
            units={node.kind === "object" ? "Members" : "Elements"}
            noun="page"
            size={CHILDREN_MAX}
            offset={first}
            length={node.length}
            onChange={setWanted}
          />
        </li>
      )}
      {value === undefined && <li class="json-note muted">Loading…</li>}
      {value?.map((child) => (
        <Row key={child.steps.at(-1)} {...props} node={child} depth={depth + 1} />
      ))}
    </ul>
  );
}

function Summary({ node, isOpen }: { readonly node: JsonNode; readonly isOpen: boolean }) {
  const { kind, text, length, byteCount } = node;
  const start = text === undefined ? "" : textOfBytes(visibleJson(text.slice(0, PREVIEW_BYTES)));
  if (!isContainer(kind) && text !== undefined)
    return <span class={`keys-name mono json-${kind}`}>{start}</span>;
  if (kind === "string") return <span class="keys-none">a string of {bytesText(length)}</span>;
  return (
    <>
      <span class="mono muted nowrap" title={countOf(length, childNoun(node))}>
        {kind === "object" ? `{${countText(length)}}` : `[${countText(length)}]`}
      </span>
      {text === undefined && byteCount !== undefined && (
        <span class="keys-size">{bytesText(byteCount)}</span>
      )}
      {!isOpen && length > 0 && <span class="keys-name mono muted">{start}</span>}
    </>
  );
}

function Row(props: NodeProps) {
  const { node, depth, target, ask } = props;
  const { steps, kind, length, parent, byteCount = 0 } = node;
  const [isChosen, setOpen] = useState(
    depth === 0 || (depth === 1 && Math.max(length, parent!.length) <= FEW_CHILDREN),
  );
  const canOpen = isContainer(kind);
  const isOpen = canOpen && isChosen;
  const path = pathOf(steps);
  const shownPath = showBytes(path.slice(0, PREVIEW_BYTES));
  const toggle = () => (depth < DEPTH_MAX ? setOpen(!isOpen) : props.goTo(path));
  const isListed = kind !== "object" || length <= LISTED_MEMBERS_MAX;
  const action = (name: string, form: () => Parameters<typeof ask>[0]) => (
    <Button class="small" aria-label={`${name} at ${shownPath}`} onClick={() => ask(form())}>
      {name}
    </Button>
  );
  return (
    <li>
      <div class="json-row">
        <button
          type="button"
          class="keys-row"
          title={shownPath}
          aria-expanded={canOpen ? isOpen : undefined}
          onClick={canOpen ? toggle : () => props.show(node)}
        >
          <span class="keys-twist" />
          <span class={parent?.kind === "array" ? "json-name mono muted" : "json-name mono"}>
            <Preview string={startOf(depth === 0 ? path : `${steps.at(-1)}`)} />
          </span>
          <Summary node={node} isOpen={isOpen} />
        </button>
        <span class="keys-actions">
          {canOpen && action("Add", () => childForm(target, node, () => setOpen(true)))}
          {byteCount <= PIECE_BYTES && action("Edit", () => nodeForm(target, node))}
          {steps.length > 0 && action("Delete", () => deleteNodeForm(target, node))}
        </span>
      </div>
      {isOpen && isListed && <Children {...props} />}
      {isOpen && !isListed && (
        <p class="json-note muted">These are too many members to list. Go to one by its path.</p>
      )}
    </li>
  );
}

function Text({ node: { text } }: { readonly node: JsonNode }) {
  const shown = useMemo(() => text && textOfBytes(indentTokens(visibleJson(text))), [text]);
  if (shown === undefined)
    return (
      <Empty>
        Only values of up to {PIECE_BYTES >> 10} KiB show as text. Use the tree, or go to a path.
      </Empty>
    );
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it.
    <section class="keys-value" aria-label="Content" tabIndex={0}>
      <pre class="bytes">{shown}</pre>
    </section>
  );
}

export function JsonValue({ target, version, ask }: ValueProps) {
  const [path, goTo] = useState("");
  const [view, setView] = useState<"Tree" | "Text">("Tree");
  const [shown, show] = useState<JsonNode>();
  const { value, error } = useKept(
    (signal) => readNode(target, { steps: stepsOf(path), parent: undefined }, signal),
    [path, version],
  );
  const node = error === undefined ? value : undefined;
  const close = () => show(undefined);
  return (
    <div class="stack keys-tight">
      <div class="row keys-tools">
        <ViewSwitch label="Show as" choices={["Tree", "Text"]} value={view} onChange={setView} />
        <SearchBox
          label="Go to path, such as $.users[7]"
          value={textOfBytes(path)}
          onEnter={goTo}
        />
        {path !== "" && <Button onClick={() => goTo("")}>Whole document</Button>}
      </div>
      {error !== undefined && <Notice tone="bad">{error}</Notice>}
      {error === undefined && node === undefined && <Empty>Loading…</Empty>}
      {node && view === "Text" && <Text node={node} />}
      {node && view === "Tree" && (
        <ul class="json-tree" aria-label="Document" onKeyDown={moveFocus}>
          <Row key={pathOf(node.steps)} depth={0} {...{ node, target, ask, goTo, show }} />
        </ul>
      )}
      {shown && (
        <Dialog
          title="Value"
          class="keys-dialog"
          onClose={close}
          actions={<Button onClick={close}>Close</Button>}
        >
          <Subject label="Path" string={pathOf(shown.steps)} />
          <StringViewer read={(offset, signal) => readPiece(target, shown, offset, signal)} />
        </Dialog>
      )}
    </div>
  );
}
