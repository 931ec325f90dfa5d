/** A vector set: its settings, and its elements by name or by their similarity to one of them. */

import { useState } from "preact/hooks";
import { Button, Empty, Notice, Table } from "../ui/parts.tsx";
import { SearchBox } from "./controls.tsx";
import { cellOf, errorOf } from "./database.ts";
import type { EditForm } from "./edit-form.tsx";
import { changeVectorSet, vectorWords } from "./edits.ts";
import type { ValueProps } from "./element-table.tsx";
import { VECTOR_FIELDS } from "./forms.tsx";
import { useKept } from "./paging.tsx";
import { type BrowsedKey, pairsOf } from "./sources.ts";
import { Preview } from "./string-views.tsx";

const PAGE_LENGTH = 50;
const FIGURES = {
  "vector-dim": "Dimensions",
  "quant-type": "Quantization",
  "attributes-count": "With attributes",
};
const QUANTIZATIONS: Readonly<Record<string, string>> = { f32: "NOQUANT", int8: "Q8", bin: "BIN" };

type Info = Readonly<Record<string, string | number>>;

/** `like` is an element, or "" for the names from `start` on. */
async function readPage(
  { database, key }: BrowsedKey,
  start: string,
  like: string,
  signal: AbortSignal,
) {
  const read = async (command: string, ...words: string[]) =>
    ((await database.read([command, key, ...words], signal, { stringBytesMax: undefined })) ??
      []) as string[];
  const info: Info = Object.fromEntries(pairsOf(await read("VINFO")));
  const found =
    like === ""
      ? (await read("VRANGE", start, "+", `${PAGE_LENGTH + 1}`)).map((name) => [name])
      : pairsOf(await read("VSIM", "ELE", like, "WITHSCORES", "COUNT", `${PAGE_LENGTH}`));
  const commands = found.map(([name]) => ["VGETATTR", key, name!]);
  const attributes = await database.run(commands, signal);
  const rows = found.map(([name, score], at) => ({
    name: name!,
    score,
    attributes: cellOf(errorOf(attributes[at]) ?? attributes[at] ?? "", commands[at]!, []),
  }));
  return { info, rows: rows.slice(0, PAGE_LENGTH), next: rows[PAGE_LENGTH]?.name };
}

function additionForm(target: BrowsedKey, info: Info): EditForm {
  const reduction = info["projection-input-dim"] === 0 ? [] : ["REDUCE", `${info["vector-dim"]}`];
  const settings = [QUANTIZATIONS[info["quant-type"]!]!, "M", `${info["hnsw-m"]}`];
  return {
    title: "Add or replace an element",
    fields: VECTOR_FIELDS,
    action: "Add",
    done: "The element was added.",
    submit: ({ element, vector }) =>
      changeVectorSet(target, [
        "VADD",
        ...reduction,
        ...vectorWords(vector!),
        element!,
        ...settings,
      ]),
  };
}

export function VectorSetValue({ target, version, ask }: ValueProps) {
  const [like, setLike] = useState("");
  const [starts, setStarts] = useState(["-"]);
  const { value, error } = useKept(
    (signal) => readPage(target, starts.at(-1)!, like, signal),
    [version, starts, like],
  );
  if (value === undefined && like === "") return <Empty>{error ?? "Loading…"}</Empty>;
  const { info = {}, rows = [], next } = value ?? {};
  return (
    <>
      <dl class="keys-figures">
        {Object.entries(FIGURES).map(([name, label]) => (
          <div key={name}>
            <dt class="muted">{label}</dt>
            <dd>{info[name]}</dd>
          </div>
        ))}
      </dl>
      <div class="row keys-tools">
        <SearchBox label="Similar to an element" onEnter={setLike} />
        <Button disabled={value === undefined} onClick={() => ask(additionForm(target, info))}>
          Add element
        </Button>
      </div>
      {error !== undefined && <Notice tone="bad">{error}</Notice>}
      <Table label="Elements">
        <thead>
          <tr>
            <th>Element</th>
            {like !== "" && <th>Similarity</th>}
            <th>Attributes</th>
          </tr>
        </thead>
        <tbody>
          {error === undefined &&
            rows.map(({ name, score, attributes }) => (
              <tr key={name}>
                <td>
                  <Preview string={{ bytes: name, length: name.length }} />
                </td>
                {like !== "" && <td>{score && Number(score).toFixed(4)}</td>}
                <td>{attributes.length > 0 && <Preview string={attributes} />}</td>
              </tr>
            ))}
        </tbody>
      </Table>
      <div class="row keys-tools">
        <Button
          disabled={like !== "" || starts.length === 1}
          onClick={() => setStarts(starts.slice(0, -1))}
        >
          Earlier elements
        </Button>
        <Button disabled={next === undefined} onClick={() => setStarts([...starts, `[${next}`])}>
          More elements
        </Button>
      </div>
    </>
  );
}
