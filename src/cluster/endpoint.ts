/**
 * The address of a node as one client is told it: in MOVED, the maps of slots, ROLE, INFO, and by the Sentinel port.
 *
 * A client gets the port of the kind that it uses itself. If the node has only the other kind, it gets that one, as in Redis.
 */
import type { TopologyNode } from "./topology.ts";

/** The values of cluster-preferred-endpoint-type. */
export type EndpointType = "ip" | "hostname" | "unknown-endpoint";

export interface Audience {
  readonly isOnTls: boolean;
  readonly endpointType: EndpointType;
}

/** For logs and metrics, which name a node in the same way for all readers. */
export const OPERATORS: Audience = { isOnTls: false, endpointType: "ip" };

export function portFor(node: TopologyNode, { isOnTls }: Audience): number {
  return isOnTls ? (node.tlsPort ?? node.port) : node.port;
}

/** Returns the host name if it is preferred and the node announces one; else the address. */
export function hostFor(node: TopologyNode, { endpointType }: Audience): string {
  return endpointType === "hostname" && node.hostname !== "" ? node.hostname : node.host;
}

/** As hostFor(), for MOVED and the maps of slots. There an empty endpoint means: the host that the client has asked. */
export function endpointFor(node: TopologyNode, audience: Audience): string {
  return audience.endpointType === "unknown-endpoint" ? "" : hostFor(node, audience);
}
