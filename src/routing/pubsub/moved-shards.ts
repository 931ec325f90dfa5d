/**
 * Ends subscriptions to shard channels whose slot has left this node's replica set, as Redis does. That concerns only clients
 * that get MOVED for every miss: they subscribe again at the new owner. Other clients keep their subscriptions at any node.
 */
import { slotOfName } from "../../base/slots/slot.ts";
import type { NodeView } from "../../execution/cluster-context.ts";
import type { Broker } from "../../execution/pubsub/broker.ts";
import type { RoutedClient } from "../client-routing.ts";
import type { Redirects } from "../redirects.ts";

export function endMovedShards(broker: Broker, node: NodeView, redirects: Redirects): void {
  const topology = node.topology.value;
  for (const { name, listeners } of broker.topics.of("shard").values()) {
    const owner = topology.ownerOf(slotOfName(name, redirects.slotHash));
    if (owner === undefined || owner === topology.setOf(node.id)) continue;
    for (const subscriber of [...listeners]) {
      if (!redirects.always(subscriber.client as RoutedClient)) continue;
      broker.unsubscribe(subscriber, "shard", name);
      const writer = broker.deliveries.begin();
      writer.array(3);
      writer.bulkLatin1("sunsubscribe");
      writer.bulkLatin1(name);
      writer.integer(subscriber.count("shard"));
      broker.deliveries.add(subscriber);
    }
  }
}
