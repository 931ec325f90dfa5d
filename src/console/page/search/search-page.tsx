/** The search indexes with their progress and last error, and a query of the chosen one. */
import { useState } from "preact/hooks";
import { usePoll } from "../api.ts";
import { showBytes } from "../bytes.ts";
import { countOf, countText } from "../ui/figures.ts";
import { Badge, Button, Card, Empty, Notice, Table } from "../ui/parts.tsx";
import { KeyLink, QueryCard } from "./query-card.tsx";
import { type ListedIndex, loadIndexes } from "./search-calls.ts";
import "./search.css";

const POLL_MS = 2000;

interface IndexRowProps {
  readonly index: ListedIndex;
  readonly isChosen: boolean;
  onChoose(): void;
}

function IndexRow({ index, isChosen, onChoose }: IndexRowProps) {
  const { name, keyType, prefixes, documentCount, progress, failureCount, lastFailure } = index;
  return (
    <tr>
      <td>
        <Button
          class="small mono"
          kind={isChosen ? "primary" : undefined}
          aria-pressed={isChosen}
          onClick={onChoose}
        >
          {showBytes(name)}
        </Button>
      </td>
      <td class="bytes search-cell">
        <span class="muted">{keyType}</span>{" "}
        {prefixes.map((prefix) => `${showBytes(prefix)}*`).join(" ")}
      </td>
      <td class="number">{countText(documentCount)}</td>
      <td class="nowrap">
        {progress === undefined ? (
          <Badge tone="ok">complete</Badge>
        ) : (
          <Badge tone="warn">indexing, {Math.floor(100 * progress)} %</Badge>
        )}
      </td>
      <td class="search-failure">
        {failureCount === 0 ? (
          <span class="muted">none</span>
        ) : (
          <>
            <Badge tone="bad">{countOf(failureCount, "failure")}</Badge>{" "}
            <span class="bytes">
              <KeyLink name={lastFailure.key} />
            </span>{" "}
            {showBytes(lastFailure.reason)}
          </>
        )}
      </td>
    </tr>
  );
}

export function SearchPage() {
  const [filter, setFilter] = useState("");
  const [picked, setPicked] = useState<string>();
  const { value, error } = usePoll((signal) => loadIndexes(filter, signal), POLL_MS, [filter]);
  const { total = 0, indexes = [] } = value ?? {};
  const chosen = indexes.find(({ name }) => name === picked) ?? indexes[0];
  const none =
    filter === "" ? "There is no index. FT.CREATE makes one." : "No index has such a name.";
  const actions = (
    <input
      type="search"
      aria-label="Filter"
      placeholder="Filter"
      value={filter}
      onInput={(event) => setFilter(event.currentTarget.value)}
    />
  );
  return (
    <>
      <Card class="stack search-indexes" title="Indexes" actions={actions}>
        {error !== undefined && <Notice tone="bad">{error}</Notice>}
        {chosen === undefined && error === undefined && (
          <Empty>{value === undefined ? "Loading…" : none}</Empty>
        )}
        {chosen !== undefined && (
          <Table label="Indexes">
            <thead>
              <tr>
                <th>Name</th>
                <th>Keys</th>
                <th class="number">Documents</th>
                <th>State</th>
                <th>Last error</th>
              </tr>
            </thead>
            <tbody>
              {indexes.map((index) => (
                <IndexRow
                  key={index.name}
                  index={index}
                  isChosen={index === chosen}
                  onChoose={() => setPicked(index.name)}
                />
              ))}
            </tbody>
          </Table>
        )}
        {total > indexes.length && (
          <p class="muted">
            {indexes.length} of {countText(total)} indexes are shown. The filter finds the others.
          </p>
        )}
      </Card>
      {chosen !== undefined && <QueryCard key={chosen.name} index={chosen} />}
    </>
  );
}
