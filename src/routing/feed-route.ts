/**
 * The commands of a feed run at the writer that it is connected to, or nowhere: their mark is one of that replica set. They may use
 * any slots of the set together, since no slot moves while it is fed.
 */
import { type SlotHash, slotOf } from "../base/slots/slot.ts";
import type { Route } from "../execution/router.ts";
import { placesOfKeys } from "../execution/table/command-keys.ts";
import { type CommandSpec, FLAG_PUBSUB } from "../execution/table/command-table.ts";
import type { RoutedClient } from "./client-routing.ts";
import type { RoutedNode } from "./forward-unit.ts";

const NOT_THE_WRITER: Route = {
  kind: "refuse",
  error: () => "TRYAGAIN this node is not the primary: a feed connects to the primary of each set",
};

/** Returns undefined if the command runs here. */
export function routeFeed(
  node: RoutedNode,
  { request, routing }: RoutedClient,
  spec: CommandSpec,
  hash: SlotHash,
): Route | undefined {
  if (spec.effect === "none") return undefined;
  const { id, topology } = node;
  if (routing?.isPeer === true || topology.value.setOf(id)?.writer?.id !== id)
    return NOT_THE_WRITER;
  if (topology.isPlain || !spec.hasKeys || spec.has(FLAG_PUBSUB)) return undefined;
  for (const at of placesOfKeys(spec, request)) {
    if (request.isLarge(at)) continue;
    const slot = slotOf(request.bytes, request.starts[at]!, request.ends[at]!, hash);
    if (topology.value.ownerOf(slot)?.writer?.id !== id || node.isHeld(slot))
      return { kind: "refuse", error: () => `CROSSSLOT slot ${slot} is not of this replica set` };
  }
  return undefined;
}
