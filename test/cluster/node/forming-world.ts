/** Nodes without stores that register, follow the documents and look for their sets. */
import { expect } from "bun:test";
import type { NodePlace } from "../../../src/base/placement/failure-domains.ts";
import {
  type NodeDocument,
  replicaSetDocument,
} from "../../../src/cluster/coordination/documents.ts";
import type { MemoryCoordinator } from "../../../src/cluster/coordination/memory-coordinator.ts";
import { childrenOf } from "../../../src/cluster/coordination/memory-tree.ts";
import { SETS_PATH, setPath } from "../../../src/cluster/coordination/paths.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { Formation } from "../../../src/cluster/formation/formation.ts";
import type { SetShape } from "../../../src/cluster/formation/placement.ts";
import { TopologyReader } from "../../../src/cluster/formation/topology-reader.ts";
import { Registration } from "../../../src/cluster/node/registration.ts";
import { Topology } from "../../../src/cluster/topology.ts";
import { DKV_VERSION } from "../../../src/commands/shared/version.ts";
import { CoordinatedWorld } from "./coordinated-world.ts";

export const CLUSTER = "c".repeat(40);

export const nodeIdOf = (at: number) => at.toString(16).padStart(40, "0");

export interface FormingNode {
  readonly coordinator: MemoryCoordinator;
  readonly registration: Registration;
  readonly formation: Formation;
  readonly place: NodePlace | undefined;
  setId: string | undefined;
}

export class FormingWorld extends CoordinatedWorld {
  readonly nodes: FormingNode[] = [];
  formsMoreSets = false;
  isPlain = false;
  spreadWaitMs = 0;
  /** The place of the nodes that are added from now on. */
  place: NodePlace | undefined = undefined;

  constructor(seed: number) {
    super(seed);
    this.makeFolders();
    this.createCluster(CLUSTER);
  }

  add(shape: SetShape, formerSet = "", version = DKV_VERSION): FormingNode {
    const coordinator = this.connect();
    const { clock, logger, place } = this;
    const nodeId = nodeIdOf(this.nodes.length + 1);
    const bootId = "00000000-0000-4000-8000-000000000001";
    const document: NodeDocument = {
      ...{ format: 1, id: nodeId, host: "h", port: 1, peerPort: 1, hostname: "" },
      ...{ incarnation: 1, bootId, version },
    };
    const topology = new CurrentTopology(new Topology(0, []), this.isPlain ? "plain" : "sharded");
    const reader = new TopologyReader({
      ...{ coordinator, clock, logger, topology, node: document },
      ...{ onAddresses: () => undefined, onPredecessors: () => undefined },
    });
    const registration = new Registration({
      ...{ coordinator, clock, logger, node: document },
      ...{ place, setId: formerSet, newNonce: () => this.nonce() },
      onRival: () => expect.unreachable(),
    });
    const formation = new Formation({
      ...{ coordinator, clock, logger, clusterId: CLUSTER, shape, formerSet, reader, topology },
      node: { nodeId, incarnation: 1 },
      spreadWaitMs: () => this.spreadWaitMs,
      formsMoreSets: () => this.formsMoreSets,
      onSet: (setId) => {
        expect(node.setId).toBeUndefined();
        node.setId = setId;
        void registration.enter(setId);
      },
    });
    const node: FormingNode = { coordinator, registration, formation, place, setId: undefined };
    this.nodes.push(node);
    return node;
  }

  get sets() {
    const { view } = this.ensemble;
    return childrenOf(view, SETS_PATH).map((id) =>
      replicaSetDocument.parse(setPath(id), view.get(setPath(id))!.data),
    );
  }

  get placed(): number {
    return this.nodes.filter(({ setId }) => setId !== undefined).length;
  }
}
