/** A gateway as routing and commands see it: a node that is in no replica set, and refuses the work of operators. */
import type { Clock } from "../../base/clock.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { ReplicationView } from "../../cluster/node/replication-view.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../cluster/replication/options.ts";
import type { WatchedTransport } from "../../cluster/transport/watched-transport.ts";
import type { Gateways } from "../../execution/cluster-context.ts";
import type { Forwarder, RoutedNode } from "../../routing/forward-unit.ts";
import { NOT_AT_GATEWAY } from "../../routing/gateway/gateway-route.ts";
import type { ServedSets } from "../../routing/served-sets.ts";
import type { ClusterFollower } from "./cluster-follower.ts";

export interface GatewayNodeParts {
  readonly id: string;
  readonly clock: Clock;
  readonly cluster: ClusterFollower;
  readonly forwarder: Forwarder;
  readonly transport: WatchedTransport;
  readonly servedSets: ServedSets;
  readonly gateways: Gateways;
}

const refuse = (): string => NOT_AT_GATEWAY;
const refuseLater = async (): Promise<string> => NOT_AT_GATEWAY;
const reject = (): Promise<never> => Promise.reject(new Refusal(NOT_AT_GATEWAY));

export function gatewayNode(parts: GatewayNodeParts): RoutedNode {
  const { id, clock, forwarder, transport, servedSets, gateways } = parts;
  const { topology, coordinator } = parts.cluster;
  return {
    id,
    isGateway: true,
    topology,
    forwarder,
    gateways,
    authority: {
      isServing: false,
      admission: "not-writer",
      isLeaseValid: false,
      confirm: async () => false,
    },
    replication: new ReplicationView({
      nodeId: id,
      clock,
      coordinator,
      topology,
      replication: DEFAULT_REPLICATION_OPTIONS,
      member: () => undefined,
      document: () => undefined,
      checkpoints: () => ({ sending: undefined, receiving: undefined }),
      isSpare: () => true,
    }),
    moves: {
      move: reject,
      rebalance: reject,
      drain: reject,
      list: reject,
      abort: reject,
      progress: () => undefined,
    },
    recovery: { report: reject, fence: reject },
    handOver: () => undefined,
    abortHandover: () => undefined,
    requestHandover: refuse,
    joinSet: refuse,
    takeOver: refuseLater,
    forgetNode: refuseLater,
    leaveSet: refuseLater,
    changeMode: refuseLater,
    links: () => transport.links(),
    isLostWriter: (nodeId) => servedSets.isLostWriter(nodeId),
    unservedMs: (set) => servedSets.unservedMs(set),
    isHeld: () => false,
    heldSlotsChanged: () => Promise.resolve(),
  };
}
