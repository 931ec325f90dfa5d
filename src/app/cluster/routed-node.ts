/** Adapts a ClusterNode to the interface by which routing and the commands use it. */
import type { ClusterNode } from "../../cluster/node/cluster-node.ts";
import type { WatchedTransport } from "../../cluster/transport/watched-transport.ts";
import type { Authority } from "../../execution/node-authority.ts";
import type { RoutedNode } from "../../routing/forward-unit.ts";
import type { SlotArrivals } from "../../routing/slot-arrivals.ts";
import type { ClusterWatchers } from "./cluster-watchers.ts";

interface RoutedParts extends Pick<RoutedNode, "forwarder" | "gateways" | "leaveSet"> {
  readonly node: ClusterNode;
  readonly watchers: Pick<ClusterWatchers, "newView" | "servedSets">;
  readonly transport: Pick<WatchedTransport, "links">;
  readonly arrivals: Pick<SlotArrivals, "isAwaited">;
}

export function routedNode(parts: RoutedParts): RoutedNode {
  const { node, watchers, transport, forwarder, gateways, arrivals, leaveSet } = parts;
  return {
    id: node.identity.nodeId,
    topology: node.topology,
    forwarder,
    gateways,
    authority: authorityOf(node),
    readIndex: node.readIndex,
    replication: watchers.newView(),
    moves: moveControlOf(node),
    handOver: (successor, timeoutMs) => node.member?.handOver(successor, timeoutMs),
    abortHandover: () => node.member?.abortHandover(),
    requestHandover: () => node.commands.requestHandover(),
    takeOver: (without) => node.commands.takeOver(without),
    forgetNode: (nodeId) => node.commands.forgetNode(nodeId),
    recovery: node.orphan,
    joinSet: (setId, isDry) => node.commands.joinSet(setId, isDry),
    leaveSet,
    changeMode: (mode) => node.commands.changeMode(mode),
    links: () => transport.links(),
    isLostWriter: (nodeId) => watchers.servedSets.isLostWriter(nodeId),
    unservedMs: (set) => watchers.servedSets.unservedMs(set),
    isHeld: (slot) => node.mover?.isHeld(slot) === true || arrivals.isAwaited(slot),
    heldSlotsChanged: () => node.mover!.heldSlotsChanged(),
  };
}

function moveControlOf(node: ClusterNode): RoutedNode["moves"] {
  const requests = node.moveRequests;
  return {
    move: (slots, setId, isDry) => requests.move(slots, setId, isDry),
    rebalance: (weights, isDry) => requests.rebalance(weights, isDry),
    drain: (setId, isDry) => requests.drain(setId, isDry),
    list: () => requests.list(),
    abort: (id) => requests.abort(id),
    progress: () => node.mover?.progress,
  };
}

function authorityOf(node: ClusterNode): Authority {
  return {
    get isServing() {
      return node.member?.isServing === true;
    },
    get admission() {
      return node.member?.admission ?? "not-writer";
    },
    get isLeaseValid() {
      return node.member?.isLeaseValid === true;
    },
    confirm: () => node.member?.confirm() ?? Promise.resolve(false),
  };
}
