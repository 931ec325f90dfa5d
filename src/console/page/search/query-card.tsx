/** A query of one index, and a page of its documents as a table. */
import { useState } from "preact/hooks";
import type { ConsoleReply } from "../../api/answers.ts";
import { usePoll } from "../api.ts";
import { bytesOfText, showBytes } from "../bytes.ts";
import { hashOfLocation } from "../keys/location.ts";
import { countOf, countText } from "../ui/figures.ts";
import { Badge, Button, Card, Empty, Notice, Table } from "../ui/parts.tsx";
import {
  type AskedQuery,
  type ListedIndex,
  loadDocuments,
  type MatchedDocument,
  PAGE_ROWS,
} from "./search-calls.ts";

const CELL_CHARACTERS = 200;
const EVERYTHING: AskedQuery = { text: "*", sortField: "", isDescending: false, offset: 0 };

function cellText(value: ConsoleReply | undefined): string {
  const isCut = typeof value === "object" && value !== null && "cut" in value;
  const characters = [...showBytes(isCut ? value.cut : `${value ?? ""}`)];
  return (
    characters.slice(0, CELL_CHARACTERS).join("") + (characters.length > CELL_CHARACTERS ? "…" : "")
  );
}

export function KeyLink({ name }: { readonly name: MatchedDocument["key"] }) {
  if (typeof name !== "string") return <>{cellText(name)}</>;
  return (
    <a href={hashOfLocation({ database: 0, match: "", type: undefined, key: name })}>
      {cellText(name)}
    </a>
  );
}

interface DocumentsProps {
  readonly fields: ListedIndex["fields"];
  readonly documents: readonly MatchedDocument[];
}

function Documents({ fields, documents }: DocumentsProps) {
  return (
    <Table label="Documents">
      <thead>
        <tr>
          <th>Key</th>
          {fields.map(({ name, type }) => (
            <th key={name} class={type === "NUMERIC" ? "number" : undefined}>
              {showBytes(name)} <Badge>{type}</Badge>
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {documents.map(({ key, values }, row) => (
          <tr key={row}>
            <td class="bytes search-cell">
              <KeyLink name={key} />
            </td>
            {fields.map(({ name, type }) => (
              <td key={name} class={type === "NUMERIC" ? "number" : "bytes search-cell"}>
                {cellText(values.get(name))}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </Table>
  );
}

interface QueryFormProps {
  readonly columns: readonly string[];
  readonly query: AskedQuery;
  onChange(query: AskedQuery): void;
}

function QueryForm({ columns, query, onChange }: QueryFormProps) {
  const [typed, setTyped] = useState("");
  const ask = (order: Partial<AskedQuery> = {}) =>
    onChange({ ...query, ...order, text: bytesOfText(typed.trim()) || "*", offset: 0 });
  const onSubmit = (event: Event) => {
    event.preventDefault();
    ask();
  };
  return (
    <form class="row" onSubmit={onSubmit}>
      <input
        class="mono search-query"
        aria-label="Query"
        placeholder="word @tag:{a|b} @number:[1 9]"
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        value={typed}
        onInput={(event) => setTyped(event.currentTarget.value)}
      />
      <select
        aria-label="Order"
        value={query.sortField}
        onChange={(event) => ask({ sortField: event.currentTarget.value })}
      >
        <option value="">By score</option>
        {columns.map((name) => (
          <option key={name} value={name}>
            By {showBytes(name)}
          </option>
        ))}
      </select>
      {query.sortField !== "" && (
        <label class="field inline">
          <input
            type="checkbox"
            checked={query.isDescending}
            onChange={(event) => ask({ isDescending: event.currentTarget.checked })}
          />
          Descending
        </label>
      )}
      <Button type="submit" kind="primary">
        Search
      </Button>
    </form>
  );
}

export function QueryCard({ index }: { readonly index: ListedIndex }) {
  const [query, setQuery] = useState(EVERYTHING);
  const fields = index.fields.filter(({ type }) => type !== "VECTOR");
  const columns = fields.map(({ name }) => name);
  const { value, error, reload } = usePoll(
    (signal) => loadDocuments(index.name, columns, query, signal),
    Infinity,
    [columns, query],
  );
  const ask = (asked: AskedQuery) => {
    setQuery(asked);
    reload();
  };
  const { offset } = query;
  const { total = 0, documents = [] } = value ?? {};
  return (
    <Card class="stack" title={`Documents of ${showBytes(index.name)}`}>
      <QueryForm columns={columns} query={query} onChange={ask} />
      {error !== undefined && <Notice tone="bad">{error}</Notice>}
      {documents.length > 0 && <Documents fields={fields} documents={documents} />}
      {documents.length === 0 && error === undefined && (
        <Empty>{value === undefined ? "Searching…" : "No document matches."}</Empty>
      )}
      <div class="row end">
        <span class="muted" role="status">
          {documents.length > 0 &&
            `${countText(offset + 1)} to ${countText(offset + documents.length)} of ${countOf(total, "document")}`}
        </span>
        <Button
          disabled={offset === 0}
          onClick={() => ask({ ...query, offset: offset - PAGE_ROWS })}
        >
          Previous
        </Button>
        <Button
          disabled={offset + PAGE_ROWS >= total}
          onClick={() => ask({ ...query, offset: offset + PAGE_ROWS })}
        >
          Next
        </Button>
      </div>
    </Card>
  );
}
