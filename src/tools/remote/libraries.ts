/** The libraries of functions that a node has. */

import { isUnknownCommand, itemsOf, mapOf } from "../client/reply-value.ts";
import type { NodeLink } from "./node-link.ts";

/** Returns their code by name; none before Redis 7.0. Returns the error if the node does not show them. */
export async function librariesOf(node: NodeLink): Promise<Map<string, string> | Error> {
  const reply = await node.askOne("FUNCTION", "LIST", "WITHCODE");
  if (reply instanceof Error && !isUnknownCommand(reply)) return reply;
  const rows = itemsOf(reply).map((row) => mapOf<string>(row));
  return new Map(rows.map((row) => [row.get("library_name")!, row.get("library_code")!]));
}
