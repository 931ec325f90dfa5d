/** Connections on which a node names the keys that change (CLIENT TRACKING). */
import type { Words } from "../../resp/request-encoder.ts";
import { errorOf, RespClient } from "../client/resp-client.ts";
import { ToolError } from "../tool-error.ts";
import { NodeLink } from "./node-link.ts";
import type { RemoteKeyspace } from "./remote-keyspace.ts";

/**
 * Returns a new connection to `node` with tracking on, or undefined if the node refuses that. `onInvalidation` gets keys without
 * their database, or undefined after FLUSHALL and FLUSHDB. The link speaks RESP3, and decodes only replies that RESP2 has too.
 */
export async function openTracking(
  { options }: RemoteKeyspace,
  node: NodeLink,
  mode: Words,
  onInvalidation: (keys: readonly string[] | undefined) => void,
): Promise<NodeLink | undefined> {
  const client = await RespClient.open(node.client.address, { ...options, onInvalidation });
  try {
    const isOn = async (words: Words) => errorOf(await client.request(words, 30_000)) === undefined;
    if ((await isOn(["HELLO", "3"])) && (await isOn(["CLIENT", "TRACKING", "ON", ...mode])))
      return new NodeLink(client, options.clock);
  } catch (error) {
    // A proxy may close the connection instead.
    if (!(error instanceof ToolError)) throw error;
  }
  client.close();
  return undefined;
}
