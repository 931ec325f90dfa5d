/** A page that lists what the nodes answer to one command: its controls and errors, a filter, and the first rows. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { isErrorReply, messageOf } from "../api.ts";
import { countText } from "./figures.ts";
import { NodeErrors, type NodeReplies, NodeSelect, type ReplyAtNode } from "./node-choice.tsx";
import { Button, Card, Empty, Notice, Table } from "./parts.tsx";

const ROWS_STEP = 100;

/** Runs a change, and loads the list again. `outcome` shows how the last change has ended. */
export function useChange(list: NodeReplies<unknown>) {
  const [outcome, setOutcome] = useState<ComponentChildren>();
  const change = async (
    act: () => Promise<ReplyAtNode[]>,
    done: (replies: ReplyAtNode[]) => string,
  ) => {
    try {
      const replies = await act();
      const hasFailed = replies.some(({ reply }) => isErrorReply(reply));
      setOutcome(
        hasFailed ? <NodeErrors replies={replies} /> : <Notice tone="ok">{done(replies)}</Notice>,
      );
    } catch (error) {
      setOutcome(<Notice tone="bad">{messageOf(error)}</Notice>);
    }
    list.reload();
  };
  return { outcome, change };
}

interface NodeListProps<Row> {
  readonly title: string;
  readonly list: NodeReplies<Row>;
  /** All rows in their order. The filter looks for its words in `text`, which is in lower case. */
  readonly rows: readonly Row[];
  readonly empty: ComponentChildren;
  readonly actions?: ComponentChildren;
  /** The cells of the head. */
  readonly head: ComponentChildren;
  /** Shown above the table. */
  readonly children?: ComponentChildren;
  cellsOf(row: Row): ComponentChildren;
}

export function NodeList<Row extends { readonly key: string; readonly text: string }>(
  props: NodeListProps<Row>,
) {
  const { title, list, rows } = props;
  const { value, error } = list;
  const [filter, setFilter] = useState("");
  const [rowsMax, setRowsMax] = useState(ROWS_STEP);
  const words = filter.toLowerCase().split(/\s+/);
  const found = rows.filter(({ text }) => words.every((word) => text.includes(word)));
  const shown = found.slice(0, rowsMax);
  const hasAnswers = value?.replies.some(({ reply }) => !isErrorReply(reply)) === true;
  const actions = (
    <>
      <input
        type="search"
        aria-label="Filter"
        placeholder="Filter"
        value={filter}
        onInput={(event) => setFilter(event.currentTarget.value)}
      />
      <NodeSelect none="All nodes" value={list.nodeId} onChange={list.setNodeId} />
      {props.actions}
      <Button onClick={list.reload}>Refresh</Button>
    </>
  );
  return (
    <Card class="stack" title={title} actions={actions}>
      {error !== undefined && <Notice tone="bad">{error}</Notice>}
      <NodeErrors replies={value?.replies} isOfReading />
      {props.children}
      {value === undefined && error === undefined && <Empty>Loading…</Empty>}
      {hasAnswers && found.length === 0 && (
        <Empty>{rows.length === 0 ? props.empty : "Nothing matches the filter."}</Empty>
      )}
      {found.length > 0 && (
        <Table label={title}>
          <thead>
            <tr>{props.head}</tr>
          </thead>
          <tbody>
            {shown.map((row) => (
              <tr key={row.key}>{props.cellsOf(row)}</tr>
            ))}
          </tbody>
        </Table>
      )}
      {value !== undefined && hasAnswers && (
        <div class="row">
          <span class="muted">
            {countText(shown.length)} of {countText(rows.length)}, read at{" "}
            {value.at.toLocaleTimeString()}
          </span>
          {shown.length < found.length && (
            <Button class="small" onClick={() => setRowsMax(rowsMax + ROWS_STEP)}>
              Show more
            </Button>
          )}
        </div>
      )}
    </Card>
  );
}
