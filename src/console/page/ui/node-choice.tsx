/** The choice of a node, and a command that a page runs at the chosen node or at all of them. */
import { useState } from "preact/hooks";
import { roleName } from "../../../base/text/role-name.ts";
import type { ConsoleNode, ConsoleReply } from "../../api/answers.ts";
import { call, isErrorReply, type Polled, usePoll, useSession } from "../api.ts";
import { showBytes } from "../bytes.ts";
import { Notice } from "./parts.tsx";

const NODES_EVERY_MS = 10_000;
const NAMED_MAX = 5;
const IS_SILENT = /^UNKNOWN (no reply|the link)|^TRYAGAIN .* cannot be reached/;

export const useNodes = (): readonly ConsoleNode[] =>
  usePoll((signal) => call<ConsoleNode[]>("nodes", {}, signal), NODES_EVERY_MS).value ?? [];

interface NodeSelectProps {
  /** The text of the choice that names no node. Its value is empty. */
  readonly none: string;
  readonly value: string;
  onChange(nodeId: string): void;
}

function SelectOfCluster({ none, value, onChange }: NodeSelectProps) {
  const nodes = useNodes();
  const isUnlisted = value !== "" && !nodes.some(({ id }) => id === value);
  return (
    <label class="field inline">
      Node
      <select value={value} onChange={(event) => onChange(event.currentTarget.value)}>
        <option value="">{none}</option>
        {isUnlisted && <option value={value}>{value.slice(0, 8)}</option>}
        {nodes.map(({ id, address, role, isDown }) => (
          <option key={id} value={id}>
            {address} ({isDown ? "down" : roleName(role)})
          </option>
        ))}
      </select>
    </label>
  );
}

/** Shows nothing on a server by itself. */
export function NodeSelect(props: NodeSelectProps) {
  return useSession().mode === "single" ? null : <SelectOfCluster {...props} />;
}

export interface ReplyAtNode {
  readonly node: ConsoleNode;
  readonly reply: ConsoleReply;
}

export async function runAtNodes(
  nodes: readonly ConsoleNode[],
  command: readonly string[],
  signal?: AbortSignal,
): Promise<ReplyAtNode[]> {
  const nodeIds = nodes.map(({ id }) => id);
  const replies = await call<ConsoleReply[]>("run-at", { command, nodeIds }, signal);
  return nodes.map((node, at) => ({ node, reply: replies[at] ?? null }));
}

export interface NodeReplies<Row>
  extends Polled<{
    readonly replies: readonly ReplyAtNode[];
    readonly rows: Row[];
    readonly at: Date;
  }> {
  /** Empty for all nodes. */
  readonly nodeId: string;
  setNodeId(nodeId: string): void;
}

/** Runs a command at the chosen nodes, once and at each reload. `rowsOf` reads a reply that is no error. */
export function useNodeReplies<Row>(
  command: readonly string[],
  rowsOf: (answer: ReplyAtNode) => Row[],
): NodeReplies<Row> {
  const [nodeId, setNodeId] = useState("");
  const load = async (signal: AbortSignal) => {
    const all = await call<ConsoleNode[]>("nodes", {}, signal);
    const chosen = all.filter(({ id }) => nodeId === "" || id === nodeId);
    if (chosen.length === 0)
      throw new Error("The cluster no longer has this node. Choose another one.");
    const replies = await runAtNodes(chosen, command, signal);
    const rows = replies.flatMap((answer) => (isErrorReply(answer.reply) ? [] : rowsOf(answer)));
    return { replies, rows, at: new Date() };
  };
  return { ...usePoll(load, Number.POSITIVE_INFINITY, [nodeId]), nodeId, setNodeId };
}

/** Shows each error among the replies once, with its nodes. */
export function NodeErrors({
  replies = [],
  isOfReading,
}: {
  readonly replies: readonly ReplyAtNode[] | undefined;
  /** The command has changed nothing, so it does not matter whether it has run. */
  readonly isOfReading?: boolean;
}) {
  const isCluster = useSession().mode !== "single";
  const errors = new Map<string, string[]>();
  for (const { node, reply } of replies) {
    if (!isErrorReply(reply)) continue;
    const isSilent = IS_SILENT.test(reply.error);
    const silence = node.isDown ? "down." : "no answer.";
    const text =
      isSilent && isOfReading ? `${silence} The list is incomplete.` : showBytes(reply.error);
    errors.set(text, [...(errors.get(text) ?? []), node.address]);
  }
  const namesOf = (addresses: string[]) =>
    addresses.length > NAMED_MAX ? `${addresses.length} nodes` : addresses.join(", ");
  return (
    <>
      {[...errors].map(([text, addresses]) => (
        <Notice key={text} tone="warn">
          {isCluster && <strong>{namesOf(addresses)}: </strong>}
          {text}
        </Notice>
      ))}
    </>
  );
}
