/** A sketch: its figures, a table if it has something to list, and a question about one item. */
import { useState } from "preact/hooks";
import {
  COUNT_MIN_TYPE,
  CUCKOO_TYPE,
  DIGEST_TYPE,
  SKETCH_PREFIXES,
  type SketchType,
  TOP_K_TYPE,
} from "../../../base/record/data-types.ts";
import { Button, Empty, Notice, Table } from "../ui/parts.tsx";
import { SearchBox } from "./controls.tsx";
import type { EditForm } from "./edit-form.tsx";
import { addToSketch } from "./edits.ts";
import type { ValueProps } from "./element-table.tsx";
import { Subject } from "./forms.tsx";
import { useKept } from "./paging.tsx";
import { type BrowsedKey, pairsOf } from "./sources.ts";
import { Preview } from "./string-views.tsx";

const ROWS_MAX = 100;
const QUANTILES = ["0", "0.01", "0.25", "0.5", "0.75", "0.9", "0.99", "0.999", "1"];

type Read = (command: string, ...words: string[]) => Promise<string[]>;

interface SketchView {
  readonly field: string;
  readonly figure: string;
  /** The command that answers `figure` for one item. */
  readonly question: string;
  readonly table?: {
    readonly columns: readonly string[];
    rows(read: Read): Promise<[string, string][]>;
  };
}

const VIEWS: Readonly<Record<SketchType, SketchView>> = {
  [CUCKOO_TYPE]: { field: "Item", figure: "count", question: "CF.COUNT" },
  [COUNT_MIN_TYPE]: { field: "Item", figure: "count", question: "CMS.QUERY" },
  [TOP_K_TYPE]: {
    field: "Item",
    figure: "count",
    question: "TOPK.COUNT",
    table: {
      columns: [`Item (the first ${ROWS_MAX})`, "Count"],
      rows: async (read) => pairsOf(await read("TOPK.LIST", "WITHCOUNT")).slice(0, ROWS_MAX),
    },
  },
  [DIGEST_TYPE]: {
    field: "Sample",
    figure: "rank",
    question: "TDIGEST.RANK",
    table: {
      columns: ["Quantile", "Value"],
      rows: async (read) =>
        (await read("TDIGEST.QUANTILE", ...QUANTILES)).map((value, at) => [QUANTILES[at]!, value]),
    },
  },
};

async function readSketch(
  { database, key }: BrowsedKey,
  type: SketchType,
  item: string,
  signal: AbortSignal,
) {
  const read: Read = async (command, ...words) =>
    (await database.read([command, key, ...words], signal, {
      stringBytesMax: undefined,
    })) as string[];
  const { table, question, figure } = VIEWS[type];
  return {
    figures: pairsOf(await read(`${SKETCH_PREFIXES[type]}.INFO`)),
    rows: await table?.rows(read),
    answer:
      item === ""
        ? undefined
        : { item, label: `The ${figure} is about ${await read(question, item)} for` },
  };
}

export function SketchValue({
  target,
  version,
  ask,
  type,
}: ValueProps & { readonly type: SketchType }) {
  const [item, setItem] = useState("");
  const { value, error } = useKept(
    (signal) => readSketch(target, type, item, signal),
    [version, item],
  );
  if (value === undefined && item === "") return <Empty>{error ?? "Loading…"}</Empty>;
  const { field, figure, table } = VIEWS[type];
  const form: EditForm = {
    title: `Add ${field.toLowerCase()}`,
    fields: [{ name: "item", label: field, kind: "line" }],
    action: "Add",
    done: `The ${field.toLowerCase()} was added.`,
    submit: (values) => addToSketch(target, type, values.item!),
  };
  return (
    <>
      <dl class="keys-figures">
        {value?.figures.map(([name, text]) => (
          <div key={name}>
            <dt class="muted">{name}</dt>
            <dd>{text}</dd>
          </div>
        ))}
      </dl>
      <div class="row keys-tools">
        <SearchBox label={`Estimate a ${figure}`} onEnter={setItem} />
        <Button onClick={() => ask(form)}>{form.title}</Button>
      </div>
      {error !== undefined && <Notice tone="bad">{error}</Notice>}
      {value?.answer !== undefined && (
        <Notice tone="neutral">
          <Subject label={value.answer.label} string={value.answer.item} />
        </Notice>
      )}
      {table !== undefined && (
        <Table label="Estimates">
          <thead>
            <tr>
              {table.columns.map((column) => (
                <th key={column}>{column}</th>
              ))}
            </tr>
          </thead>
          <tbody>
            {value?.rows?.map(([name, text]) => (
              <tr key={name}>
                <td>
                  <Preview string={{ bytes: name, length: name.length }} />
                </td>
                <td>{text}</td>
              </tr>
            ))}
          </tbody>
        </Table>
      )}
    </>
  );
}
