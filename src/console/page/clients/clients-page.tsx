/** The connections of one node or of all. */
import { useState } from "preact/hooks";
import { useSession } from "../api.ts";
import { showBytes } from "../bytes.ts";
import { bytesText, durationText } from "../ui/figures.ts";
import { type ReplyAtNode, runAtNodes, useNodeReplies } from "../ui/node-choice.tsx";
import { NodeList, useChange } from "../ui/node-list.tsx";
import { Badge, Button, Confirm } from "../ui/parts.tsx";

/** The flags of CLIENT LIST that are worth a word. */
const STATES = { b: "blocked", P: "subscriber", O: "monitor", x: "in MULTI", t: "tracking" };

function rowOf(line: string, node: ReplyAtNode["node"]) {
  const fields = new Map<string, string>();
  // A name may hold `=`, but no space.
  for (const [, name, value] of line.matchAll(/([^ =]+)=([^ ]*)/g))
    fields.set(name!, showBytes(value!));
  const field = (name: string) => fields.get(name) ?? "";
  const states = Object.entries(STATES).flatMap(([flag, word]) =>
    field("flags").includes(flag) ? [word] : [],
  );
  const text = `${showBytes(line)} ${states.join(" ")} ${node.address}`.toLowerCase();
  return { key: `${node.id} ${field("id")}`, text, field, states, node };
}

type ClientRow = ReturnType<typeof rowOf>;

function rowsOf({ node, reply }: ReplyAtNode): ClientRow[] {
  const lines = `${reply}`.split("\n").filter(Boolean);
  return lines.map((line) => rowOf(line, node));
}

function ClientCells({ row: { field, states } }: { readonly row: ClientRow }) {
  const command = field("cmd");
  return (
    <>
      <td class="mono nowrap">{field("addr")}</td>
      <td class="mono">{field("name")}</td>
      <td class="mono">{field("user")}</td>
      <td class="nowrap muted">{`${field("lib-name")} ${field("lib-ver")}`}</td>
      <td class="nowrap">
        <span class="mono">{command === "NULL" ? "" : command.replace("|", " ")}</span>{" "}
        {states.map((state) => (
          <Badge key={state}>{state}</Badge>
        ))}
      </td>
      <td class="number">{field("db")}</td>
      <td class="number">{durationText(Number(field("age")))}</td>
      <td class="number">{durationText(Number(field("idle")))}</td>
      <td class="number">{bytesText(Number(field("tot-mem")))}</td>
    </>
  );
}

export function ClientsPage() {
  const isCluster = useSession().mode !== "single";
  const list = useNodeReplies(["CLIENT", "LIST"], rowsOf);
  const { outcome, change } = useChange(list);
  const [asked, setAsked] = useState<ClientRow>();
  // A node that has restarted uses the ids again, so the address has to match, too.
  const kill = ({ node, field }: ClientRow) =>
    change(
      () => runAtNodes([node], ["CLIENT", "KILL", "ID", field("id"), "ADDR", field("addr")]),
      ([first]) =>
        `The connection of ${field("addr")} ${first!.reply === 0 ? "had already ended" : "was closed"}.`,
    );
  return (
    <NodeList
      title="Connections"
      list={list}
      rows={list.value?.rows ?? []}
      empty="No client is connected."
      head={
        <>
          {["Address", "Name", "User", "Library", "Last command"].map((title) => (
            <th key={title}>{title}</th>
          ))}
          {["Database", "Age", "Idle", "Memory"].map((title) => (
            <th key={title} class="number">
              {title}
            </th>
          ))}
          {isCluster && <th>Node</th>}
          <th>
            <span class="unseen">Actions</span>
          </th>
        </>
      }
      cellsOf={(row) => (
        <>
          <ClientCells row={row} />
          {isCluster && <td class="mono nowrap">{row.node.address}</td>}
          <td class="number">
            <Button
              class="small"
              aria-label={`Kill ${row.field("addr")}`}
              onClick={() => setAsked(row)}
            >
              Kill…
            </Button>
          </td>
        </>
      )}
    >
      {outcome}
      {asked !== undefined && (
        <Confirm
          title="Close this connection?"
          action="Kill"
          onConfirm={() => void kill(asked)}
          onClose={() => setAsked(undefined)}
        >
          <p>
            <span class="bytes">{`${asked.field("addr")} ${asked.field("name")}`.trim()}</span> gets
            no replies to the commands that it has under way. Most clients connect again by
            themselves.
          </p>
        </Confirm>
      )}
    </NodeList>
  );
}
