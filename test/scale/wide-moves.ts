/** Loaded before dkv: a move has up to 64 slots. A drain then takes about ten moves instead of a hundred. */
import { ClusterNode } from "../../src/cluster/node/cluster-node.ts";

const { start } = ClusterNode;
ClusterNode.start = (options) =>
  start({ ...options, moves: { ...options.moves, slotsPerMove: 64 } });
