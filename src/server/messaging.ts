/** Puts together the parts of a server that send clients what they have not asked for: messages, key events, invalidations. */
import type { Config } from "../config/config.ts";
import type { ClientRegistry } from "../execution/clients/client-registry.ts";
import { sendToOwnMonitors } from "../execution/clients/monitor.ts";
import type { ServerContext } from "../execution/handler.ts";
import { Broker, type BrokerOptions } from "../execution/pubsub/broker.ts";
import { KeyEvents } from "../execution/pubsub/key-events.ts";
import { KeyObserver } from "../execution/pubsub/key-observer.ts";
import { Tracking } from "../execution/pubsub/tracking.ts";
import type { RoutedNode } from "../routing/forward-unit.ts";
import { MessageMesh } from "../routing/pubsub/message-mesh.ts";
import { endMovedShards } from "../routing/pubsub/moved-shards.ts";
import type { Redirects } from "../routing/redirects.ts";
import type { SharedState } from "../routing/shared-state/shared-state.ts";

export interface MessagingOptions extends BrokerOptions {
  readonly config: Config;
  readonly clients: ClientRegistry;
}

type Messaging = Pick<ServerContext, "broker" | "keyEvents" | "tracking" | "keyObserver">;

export function makeMessaging(options: MessagingOptions): Messaging {
  const { config, clients, clock, store } = options;
  const broker = new Broker(options);
  const keyEvents = new KeyEvents(broker);
  const tracking = new Tracking({ broker, clients, clock, config });
  const keyObserver = new KeyObserver({ broker, events: keyEvents, tracking, store });
  return { broker, keyEvents, tracking, keyObserver };
}

/** Applies the configuration, and connects a node of a cluster with the others. Returns the mesh if there is one. */
export function startMessaging(
  server: ServerContext,
  node: RoutedNode | undefined,
  redirects: Redirects | undefined,
  shared: SharedState | undefined,
): MessageMesh | undefined {
  const { config, clock, clients, broker, keyEvents: events, tracking } = server;
  events.ownBits = config.get("notify-keyspace-events");
  config.onChange("notify-keyspace-events", (bits) => {
    events.ownBits = bits;
  });
  const port = node?.forwarder.meshPort;
  if (node === undefined || port === undefined) return undefined;
  const users = { broker, events, tracking, clients, shared: shared! };
  const show = (line: Buffer) => sendToOwnMonitors(server, line);
  const mesh = new MessageMesh({
    ...users,
    node,
    port,
    clock,
    show,
    slotHash: redirects!.slotHash,
  });
  mesh.start();
  node.topology.onChange(() => endMovedShards(broker, node, redirects!));
  return mesh;
}
