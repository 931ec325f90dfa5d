/** The consumer groups of a stream, and for one group its consumers and pending entries. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { ConsoleReply } from "../../api/answers.ts";
import { countText, durationText } from "../ui/figures.ts";
import { Table } from "../ui/parts.tsx";
import { cellOf } from "./database.ts";
import type { ValueProps } from "./element-table.tsx";
import type { RowSource } from "./pager.ts";
import { PagerBar, PagerStatus, usePager } from "./paging.tsx";
import { type InfoRecord, infoSource, pendingSource } from "./sources.ts";
import { Preview } from "./string-views.tsx";

const PAGE_SIZE = 50;

interface InfoColumn {
  readonly title: string;
  readonly name: string;
  show(value: ConsoleReply): ComponentChildren;
}

const text = (value: ConsoleReply) => <Preview string={cellOf(value, [], [])} />;
const count = (value: ConsoleReply) => (value === null ? "not known" : countText(Number(value)));
const idle = (ms: ConsoleReply) => durationText(Number(ms) / 1000);
const column = (title: string, name: string, show: InfoColumn["show"]) => ({ title, name, show });

const CONSUMERS = [
  column("Consumer", "name", text),
  column("Pending", "pending", count),
  column("Idle for", "idle", idle),
];
const PENDING = [
  column("ID", "id", text),
  column("Consumer", "consumer", text),
  column("Deliveries", "deliveries", count),
  column("Idle for", "idle", idle),
];

interface InfoTableProps {
  readonly noun: string;
  readonly columns: readonly InfoColumn[];
  readonly version: number;
  sourceOf(): RowSource<InfoRecord>;
}

function InfoTable({ noun, columns, version, sourceOf }: InfoTableProps) {
  const pager = usePager(sourceOf, PAGE_SIZE, [], version);
  const { rows, next, hasPrevious } = pager.state;
  const classOf = ({ show }: InfoColumn) =>
    show === count || show === idle ? "number" : undefined;
  return (
    <div class="stack keys-tight">
      {(hasPrevious || next !== undefined) && <PagerBar pager={pager} noun={noun} />}
      <PagerStatus pager={pager} noun={noun}>
        There are no {noun}.
      </PagerStatus>
      {rows.length > 0 && (
        <Table label={`The ${noun}`} class="keys-info">
          <thead>
            <tr>
              {columns.map((each) => (
                <th key={each.name} class={classOf(each)}>
                  {each.title}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map((row, at) => (
              <tr key={at}>
                {columns.map((each) => (
                  <td key={each.name} class={classOf(each)}>
                    {each.show(row[each.name] ?? null)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </Table>
      )}
    </div>
  );
}

export function StreamGroups({ target, version }: ValueProps) {
  const [group, setGroup] = useState<string>();
  const opener = (name: ConsoleReply) =>
    typeof name === "string" ? (
      <button
        type="button"
        class="keys-group"
        aria-pressed={name === group}
        onClick={() => setGroup(name)}
      >
        {text(name)}
      </button>
    ) : (
      text(name)
    );
  const groups = [
    column("Group", "name", opener),
    column("Last delivered", "last-delivered-id", text),
    column("Consumers", "consumers", count),
    column("Pending", "pending", count),
    column("Lag", "lag", count),
  ];
  return (
    <>
      <InfoTable
        noun="groups"
        columns={groups}
        version={version}
        sourceOf={() => infoSource(target, undefined)}
      />
      {group !== undefined && (
        <div key={group} class="stack keys-tight">
          <h3>Consumers of {text(group)}</h3>
          <InfoTable
            noun="consumers"
            columns={CONSUMERS}
            version={version}
            sourceOf={() => infoSource(target, group)}
          />
          <h3>Pending entries</h3>
          <InfoTable
            noun="pending entries"
            columns={PENDING}
            version={version}
            sourceOf={() => pendingSource(target, group)}
          />
        </div>
      )}
    </>
  );
}
