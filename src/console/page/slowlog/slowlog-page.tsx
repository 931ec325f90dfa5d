/** The slow log of one node or of all. */
import { useState } from "preact/hooks";
import { useSession } from "../api.ts";
import { showBytes } from "../bytes.ts";
import { countOf, microsText } from "../ui/figures.ts";
import { type ReplyAtNode, runAtNodes, useNodeReplies } from "../ui/node-choice.tsx";
import { NodeList, useChange } from "../ui/node-list.tsx";
import { Button, Confirm } from "../ui/parts.tsx";
import "./slowlog.css";

/** Of each node. `slowlog-max-len` is 128 by default. */
const ENTRIES_MAX = 512;

type Entry = [
  id: number,
  seconds: number,
  micros: number,
  words: string[],
  address: string,
  name: string,
];

function showWord(word: string): string {
  const text = showBytes(word);
  return /^[^\s"']+$/.test(text) ? text : `"${text.replaceAll('"', '\\"')}"`;
}

function rowsOf({ node, reply }: ReplyAtNode) {
  return (reply as Entry[]).map(([id, seconds, micros, words, address, name]) => {
    const command = words.map(showWord).join(" ");
    const client = address === "peer:0" ? "another node" : showBytes(`${address} ${name}`.trim());
    const text = `${command} ${client} ${node.address}`.toLowerCase();
    return { key: `${node.id} ${id}`, text, id, seconds, micros, command, client, node };
  });
}

export function SlowLogPage() {
  const isCluster = useSession().mode !== "single";
  const list = useNodeReplies(["SLOWLOG", "GET", `${ENTRIES_MAX}`], rowsOf);
  const { outcome, change } = useChange(list);
  const [order, setOrder] = useState("newest");
  const [isAsking, setAsking] = useState(false);
  const rows = (list.value?.rows ?? []).toSorted((a, b) =>
    order === "newest" ? b.seconds - a.seconds || b.id - a.id : b.micros - a.micros,
  );
  const nodes = list.value?.replies.map(({ node }) => node).filter(({ isDown }) => !isDown) ?? [];
  const reset = () =>
    change(
      () => runAtNodes(nodes, ["SLOWLOG", "RESET"]),
      () => "The slow log was reset.",
    );
  return (
    <NodeList
      title="Slow commands"
      list={list}
      rows={rows}
      empty={
        <>
          No command has taken longer than <code>slowlog-log-slower-than</code>.
        </>
      }
      actions={
        <>
          <select
            aria-label="Order"
            value={order}
            onChange={(event) => setOrder(event.currentTarget.value)}
          >
            <option value="newest">Newest first</option>
            <option value="slowest">Slowest first</option>
          </select>
          <Button disabled={rows.length === 0} onClick={() => setAsking(true)}>
            Reset…
          </Button>
        </>
      }
      head={
        <>
          <th>Time</th>
          <th class="number">Duration</th>
          <th>Command</th>
          <th>Client</th>
          {isCluster && <th>Node</th>}
        </>
      }
      cellsOf={({ seconds, micros, command, client, node }) => (
        <>
          <td class="nowrap muted">{new Date(seconds * 1000).toLocaleString()}</td>
          <td class="number">{microsText(micros)}</td>
          <td class="bytes slow-command">{command}</td>
          <td class="mono nowrap">{client}</td>
          {isCluster && <td class="mono nowrap">{node.address}</td>}
        </>
      )}
    >
      {outcome}
      {isAsking && (
        <Confirm
          title="Reset the slow log?"
          action="Reset"
          onConfirm={() => void reset()}
          onClose={() => setAsking(false)}
        >
          <p>
            This removes all entries of{" "}
            {nodes.length === 1
              ? isCluster
                ? nodes[0]!.address
                : "this server"
              : countOf(nodes.length, "node")}
            , also those that the filter hides.
          </p>
        </Confirm>
      )}
    </NodeList>
  );
}
