/** Hides a node from the topology, for the tests of the mesh. */
import { spyOn } from "bun:test";
import { Topology } from "../../../src/cluster/topology.ts";

/** Makes the mesh take a node for one whose document has not been read yet. Commands are still forwarded to it. */
export function hideNode(nodeId: string) {
  const { nodeOf } = Topology.prototype;
  return spyOn(Topology.prototype, "nodeOf").mockImplementation(function (this: Topology, id) {
    return id === nodeId ? undefined : nodeOf.call(this, id);
  });
}
