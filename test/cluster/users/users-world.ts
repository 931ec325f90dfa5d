/** Nodes that hold the users of one cluster, in virtual time. Their links and sessions can be cut. */
import { nodeDocument, usersDocument } from "../../../src/cluster/coordination/documents.ts";
import type { MemoryCoordinator } from "../../../src/cluster/coordination/memory-coordinator.ts";
import { nodePath, USERS_PATH } from "../../../src/cluster/coordination/paths.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { Topology, type TopologyNode } from "../../../src/cluster/topology.ts";
import { ClusterUsers } from "../../../src/cluster/users/cluster-users.ts";
import type { UserMessage, UserReceiver } from "../../../src/cluster/users/user-links.ts";
import type { StoredLines } from "../../../src/store/directory/users-file.ts";
import { CoordinatedWorld } from "../node/coordinated-world.ts";

export const TIMEOUT_MS = 5000;
const BOOT_ID = "0b6d1c5e-3f0a-4c56-9d57-1f2e3a4b5c6d";

export interface UsersNode {
  readonly id: string;
  readonly coordinator: MemoryCoordinator;
  readonly topology: CurrentTopology;
  readonly users: ClusterUsers;
  lines: StoredLines;
  receiver: UserReceiver | undefined;
  onLinkLost?: ((nodeId: string) => void) | undefined;
  /** Messages arrive only between nodes of the same side. */
  side: number;
  hasCoordinator: boolean;
  isUp: boolean;
}

export function idOf(index: number): string {
  return index < 9 ? `${index + 1}`.repeat(40) : `${index}`.padStart(40, "a");
}

export class UsersWorld extends CoordinatedWorld {
  /** The newest process of each node. */
  readonly nodes: UsersNode[] = [];
  readonly operator = this.connect();
  readonly #versions = new Map<number, string>();
  /** The nodes that topologies show as failed. */
  readonly #absent = new Set<string>();
  messageCount = 0;
  /** Returns the delay of a message; undefined loses it. */
  delayMs: () => number | undefined = () => 1;

  constructor(seed: number, nodeCount: number) {
    super(seed);
    this.makeFolders();
    this.createCluster("c".repeat(40));
    this.until("connected", () => this.operator.session.state === "connected");
    for (let index = 0; index < nodeCount; index++) this.register(index);
    for (let index = 0; index < nodeCount; index++) this.settled(this.start(index));
  }

  register(index: number, version = "0.14.0"): void {
    const id = idOf(index);
    const address = { host: "127.0.0.1", port: 7000 + index, peerPort: 17_000 + index };
    const node = { id, ...address, hostname: "", incarnation: 1, bootId: BOOT_ID, version };
    const data = nodeDocument.encode({ format: 1, ...node });
    this.settled(this.operator.create(nodePath(id), data, "durable"));
    this.#versions.set(index, version);
    this.#showTopology();
  }

  forget(index: number): void {
    this.settled(this.operator.remove(nodePath(idOf(index)), 0));
    this.#versions.delete(index);
    this.#showTopology();
  }

  /** REQUIRES: no node is registered with this index. */
  startGateway(index: number): Promise<void> {
    return this.start(index, undefined, undefined, true);
  }

  /** Starts a process of the node, with `own` as the users of its configuration. */
  async start(
    index: number,
    own?: StoredLines,
    admitted = Promise.resolve(),
    isGateway = false,
  ): Promise<void> {
    const id = idOf(index);
    const { clock, logger } = this;
    const coordinator = this.connect();
    const topology = new CurrentTopology(new Topology(0, []));
    const users = new ClusterUsers({
      ...{ coordinator, clock, logger, topology, nodeId: id, admitted, isGateway },
      port: {
        start: (receiver, onLost) => {
          node.receiver = receiver;
          node.onLinkLost = onLost;
        },
        send: (to, message) => this.#send(node, this.#nodeOf(to), message),
        isLinked: (to) => this.#areLinked(node, this.#nodeOf(to)),
      },
      timeoutMs: () => TIMEOUT_MS,
      install: (lines) => {
        node.lines = lines;
      },
    });
    const node: UsersNode = {
      ...{ id, coordinator, topology, users, lines: new Map(), receiver: undefined },
      ...{ side: 0, hasCoordinator: true, isUp: true },
    };
    this.nodes[index] = node;
    this.setPresent(index, true);
    await users.start(() => own);
  }

  crash(index: number): void {
    const node = this.nodes[index]!;
    node.isUp = false;
    node.users.held.stop();
    this.setCoordinator(index, false);
  }

  setCoordinator(index: number, hasCoordinator: boolean): void {
    const node = this.nodes[index]!;
    node.hasCoordinator = hasCoordinator;
    if (hasCoordinator) node.coordinator.resume();
    else node.coordinator.suspend();
    this.#showTopology();
  }

  setPresent(index: number, isPresent: boolean): void {
    if (isPresent) this.#absent.delete(idOf(index));
    else this.#absent.add(idOf(index));
    this.#showTopology();
  }

  /** Cuts the nodes off from the coordinator and from all other nodes. */
  cutOff(...indexes: number[]): void {
    for (const index of indexes) {
      this.nodes[index]!.side = 1;
      this.setCoordinator(index, false);
    }
  }

  admits(index: number, name: string): boolean {
    const { isUp, receiver, users, lines } = this.nodes[index]!;
    return isUp && receiver !== undefined && users.held.isCurrent && lines.has(name);
  }

  setUser(index: number, name: string, rules = "on"): Promise<void> {
    return this.nodes[index]!.users.change((lines) => new Map([...lines, [name, rules]]));
  }

  deleteUser(index: number, name: string): Promise<void> {
    return this.nodes[index]!.users.change(
      (lines) => new Map([...lines].filter(([each]) => each !== name)),
    );
  }

  /** Returns the milliseconds that `action` takes. */
  timed(action: () => Promise<void>): number {
    const startMs = this.clock.monotonicMs();
    this.settled(action());
    return this.clock.monotonicMs() - startMs;
  }

  get document() {
    const read = this.settled(this.operator.read(USERS_PATH, { fresh: true }));
    return read.kind === "ok" ? usersDocument.parse(USERS_PATH, read.data) : undefined;
  }

  #nodeOf(id: string): UsersNode | undefined {
    return this.nodes.find((node) => node?.id === id);
  }

  #areLinked(from: UsersNode, to: UsersNode | undefined): to is UsersNode {
    return from.isUp && to?.isUp === true && from.side === to.side;
  }

  #send(from: UsersNode, to: UsersNode | undefined, message: UserMessage): void {
    this.messageCount++;
    const delayMs = this.delayMs();
    if (!this.#areLinked(from, to) || delayMs === undefined) return;
    this.clock.after(delayMs, () => {
      const answer = to.isUp ? to.receiver?.(from.id, message) : undefined;
      if (answer !== undefined) this.#send(to, from, answer);
    });
  }

  #showTopology(): void {
    const spares = [...this.#versions].map(
      ([index, version]): TopologyNode => ({
        ...{ id: idOf(index), host: "127.0.0.1", port: 7000 + index, peerPort: 17_000 + index },
        ...{ hostname: "", version, health: this.#absent.has(idOf(index)) ? "fail" : "online" },
      }),
    );
    for (const { topology, hasCoordinator } of this.nodes.filter(Boolean))
      if (hasCoordinator)
        topology.update(new Topology(topology.value.version + 1, [], undefined, spares));
  }
}
