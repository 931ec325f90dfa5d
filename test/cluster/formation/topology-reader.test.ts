/** The picture follows the documents: whole, at the cost of what has changed, and never by our own silence. */

import { expect, test } from "bun:test";
import { type Operation, parentOf } from "../../../src/cluster/coordination/coordinator.ts";
import {
  type NodeDocument,
  nodeDocument,
  presenceDocument,
  type ReplicaSetDocument,
  replicaSetDocument,
} from "../../../src/cluster/coordination/documents.ts";
import { nodePath, presencePath, setPath } from "../../../src/cluster/coordination/paths.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { TopologyReader } from "../../../src/cluster/formation/topology-reader.ts";
import { invitedClaimId } from "../../../src/cluster/replication/claim.ts";
import { Topology } from "../../../src/cluster/topology.ts";
import type { Address } from "../../../src/cluster/transport/transport.ts";
import { CoordinatedWorld, SESSION_MS } from "../node/coordinated-world.ts";

const SEED = Number(process.env["DKV_TEST_SEED"] ?? 1);
const NONCE = "0".repeat(32);
const idOf = (number: number) => number.toString(16).padStart(40, "0");
const OWN = idOf(1);
const SET = 0xa000;

function node(number: number, port = 7000): NodeDocument {
  const address = { host: `h${number}`, port, peerPort: port + 1, hostname: "" };
  const bootId = "00000000-0000-4000-8000-000000000001";
  return { format: 1, id: idOf(number), incarnation: 1, bootId, version: "1", ...address };
}

/** Nodes 3 × index + 1 … + 3, the first of them the writer. */
function set(index: number, changes: Partial<ReplicaSetDocument> = {}): ReplicaSetDocument {
  const members = [1, 2, 3].map((at) => ({ nodeId: idOf(3 * index + at), incarnation: 1 }));
  return {
    ...{ format: 1, id: idOf(SET + index), epoch: 5, phase: "ACTIVE" },
    ...{ writer: members[0]!.nodeId, claim: NONCE, members, writeQuorum: 2 },
    ...{ replicationFactor: 3, learners: [], isDraining: false },
    slots: [{ start: index, end: index }],
    ...changes,
  };
}

class ReaderWorld extends CoordinatedWorld {
  readonly coordinator = this.connect();
  readonly topology = new CurrentTopology(new Topology(0, []));
  readonly versions: number[] = [];
  readonly asked: string[] = [];
  readonly #session = this.ensemble.openSession(1e9, () => undefined);
  addresses: ReadonlyMap<string, Address> = new Map();
  predecessors: readonly string[] = [];
  reader!: TopologyReader;

  constructor(seed: number, sets: number) {
    super(seed);
    this.makeFolders();
    for (let index = 0; index < sets; index++) {
      this.create(setPath(set(index).id), replicaSetDocument.encode(set(index)));
      for (const at of [1, 2, 3]) this.#addNode(3 * index + at);
    }
    for (const operation of ["read", "list"] as const) {
      const original = this.coordinator[operation].bind(this.coordinator) as () => never;
      this.coordinator[operation] = (...request: unknown[]) => {
        this.asked.push(request[0] as string);
        return original(...(request as []));
      };
    }
  }

  start(): this {
    const { coordinator, clock, logger, topology } = this;
    this.reader = new TopologyReader({
      ...{ coordinator, clock, logger, topology, node: node(1) },
      onAddresses: (addresses) => {
        this.addresses = addresses;
      },
      onPredecessors: (nodeIds) => {
        this.predecessors = nodeIds;
      },
    });
    topology.onChange(() => this.versions.push(topology.value.version));
    return this;
  }

  known(): this {
    this.start().until("known", () => this.topology.value.version > 0);
    this.pass(200);
    this.asked.length = 0;
    this.versions.length = 0;
    return this;
  }

  create(path: string, data: Uint8Array): void {
    this.change({ kind: "create", path, data, lifetime: "durable" });
  }

  write(path: string, data: Uint8Array, version = 0): void {
    this.change({ kind: "write", path, data, version });
  }

  change(...operations: Operation[]): void {
    expect(this.ensemble.commit(operations, this.#session)).toBeUndefined();
  }

  set(index: number) {
    return this.topology.value.sets.find(({ id }) => id === idOf(SET + index))!;
  }

  #addNode(number: number): void {
    const document = node(number);
    const presence = { format: 1, nodeId: document.id, incarnation: 1, setId: "" } as const;
    this.create(nodePath(document.id), nodeDocument.encode(document));
    const data = presenceDocument.encode({ ...presence, sessionNonce: NONCE });
    this.create(presencePath(document.id), data);
  }
}

test("the first picture is whole, and shows all nodes' peer ports but the own", () => {
  const world = new ReaderWorld(SEED, 40).start();
  world.until("known", () => world.topology.value.version > 0);
  expect(world.topology.value.sets).toHaveLength(40);
  expect(world.topology.value.ownedSlots).toBe(40);
  expect(world.topology.value.nodes.map(({ health }) => health)).toEqual(
    new Array(120).fill("online"),
  );
  expect(world.addresses.size).toBe(119);
  expect(world.addresses.get(idOf(2))).toEqual({ host: "h2", hostname: "", port: 7001 });
  expect(world.addresses.has(OWN)).toBe(false);
});

test("the picture tells an epoch that began with a handover", () => {
  const world = new ReaderWorld(SEED, 2).known();
  const next = set(1, { epoch: 6, claim: invitedClaimId(NONCE) });
  world.write(setPath(next.id), replicaSetDocument.encode(next));
  world.until("the next epoch", () => world.set(1).epoch === 6);
  expect([0, 1].map((index) => world.set(index).wasHandedOver)).toEqual([undefined, true]);
});

test("a node that is neither there nor in a set is not to be reached", () => {
  const world = new ReaderWorld(SEED, 1);
  const gone = node(9);
  world.create(nodePath(gone.id), nodeDocument.encode(gone));
  world.start().until("known", () => world.topology.value.version > 0);
  expect(world.addresses.has(gone.id)).toBe(false);
  const presence = { format: 1, nodeId: gone.id, incarnation: 1, setId: "" } as const;
  const data = presenceDocument.encode({ ...presence, sessionNonce: NONCE });
  world.create(presencePath(gone.id), data);
  world.until("it is there", () => world.addresses.has(gone.id));
});

test("a node that is gone has no address any more once another one announces the same", () => {
  const world = new ReaderWorld(SEED, 2).known();
  world.change({ kind: "remove", path: presencePath(idOf(2)), version: 0 });
  world.until("gone", () => world.set(0).replicas.some(({ health }) => health === "fail"));
  expect(world.addresses.has(idOf(2))).toBe(true);
  const successor = { ...node(9), host: "h2" };
  world.create(nodePath(successor.id), nodeDocument.encode(successor));
  const presence = { format: 1, nodeId: successor.id, incarnation: 1, setId: "" } as const;
  const data = presenceDocument.encode({ ...presence, sessionNonce: NONCE });
  world.create(presencePath(successor.id), data);
  world.until("replaced", () => !world.addresses.has(idOf(2)));
  expect(world.addresses.get(successor.id)).toEqual({ host: "h2", hostname: "", port: 7001 });
  expect(world.topology.value.nodes.every(({ health }) => health === "online")).toBe(true);
  expect(world.predecessors).toEqual([]);
  const own = { ...node(8), host: "h1" };
  world.create(nodePath(own.id), nodeDocument.encode(own));
  world.until("it had this node's address", () => world.predecessors.includes(own.id));
});

test("one change reads one document, and a burst makes few pictures", () => {
  const world = new ReaderWorld(SEED, 300).known();
  const elected = set(7, { epoch: 6, writer: idOf(23) });
  world.write(setPath(elected.id), replicaSetDocument.encode(elected));
  world.until("elected", () => world.set(7).writer?.id === idOf(23));
  expect(world.asked).toEqual([setPath(elected.id)]);
  expect(world.versions).toHaveLength(1);
  world.asked.length = 0;
  for (let number = 2; number <= 101; number++)
    world.write(nodePath(idOf(number)), nodeDocument.encode(node(number, 8000)));
  for (let number = 102; number <= 201; number++)
    world.change({ kind: "remove", path: presencePath(idOf(number)), version: 0 });
  world.until("moved", () => world.set(33).writer?.port === 8000);
  world.until("gone", () => world.set(34).writer?.health === "fail");
  world.pass(200);
  expect(world.asked.filter((path) => parentOf(path) === "/nodes")).toHaveLength(100);
  expect(world.asked.filter((path) => path === "/presence").length).toBeLessThanOrEqual(4);
  expect(world.versions.length).toBeLessThanOrEqual(6);
  expect(world.addresses.get(idOf(101))).toEqual({ host: "h101", hostname: "", port: 8001 });
});

test("slots that change hands in one write have one of both owners at every moment", () => {
  const owners = new Set<string | undefined>();
  for (let seed = SEED; seed < SEED + 50; seed++) {
    const world = new ReaderWorld(seed, 5).known();
    world.topology.onChange(() => owners.add(world.topology.value.ownerOf(3)?.id));
    const [from, to] = [set(3, { slots: [] }), set(2, { slots: [{ start: 2, end: 3 }] })] as const;
    const writes = [from, to].map((document) => ({
      ...({ kind: "write", path: setPath(document.id), version: 0 } as const),
      data: replicaSetDocument.encode(document),
    }));
    world.change(...writes);
    world.until("moved", () => world.topology.value.ownerOf(3)?.id === to.id);
  }
  expect([...owners]).toEqual([idOf(SET + 2)]);
});

test("what is told is in effect at once, also when the folder has just brought it", () => {
  const world = new ReaderWorld(SEED, 1).known();
  const document = set(0, { slots: [] });
  const { immediate } = world.clock;
  const shown: number[] = [];
  // The folder's picture is planned, and not yet made.
  world.clock.immediate = (action) => {
    world.reader.noteSets([{ document, version: 1 }]);
    shown.push(world.set(0).slots.length);
    immediate.call(world.clock, action);
  };
  world.write(setPath(document.id), replicaSetDocument.encode(document));
  world.until("read", () => shown.length > 0);
  expect(shown[0]).toBe(0);
});

test("without the coordinator the last picture stays, and afterwards it is as new as before", () => {
  const world = new ReaderWorld(SEED, 10).known();
  const before = world.topology.value;
  world.coordinator.suspend();
  world.pass(3 * SESSION_MS);
  const elected = set(7, { epoch: 6, writer: idOf(23) });
  world.write(setPath(elected.id), replicaSetDocument.encode(elected));
  world.change({ kind: "remove", path: presencePath(OWN), version: 0 });
  world.pass(1000);
  expect(world.topology.value).toBe(before);
  world.coordinator.resume();
  world.until("elected", () => world.set(7).writer?.id === idOf(23));
  world.pass(1000);
  expect(world.topology.value.nodes.every(({ health }) => health === "online")).toBe(true);
});

test("after a reconnect the own set's nodes and sets without a writer are read first, and the rest over seconds", () => {
  const world = new ReaderWorld(SEED, 40);
  const electing = set(38, { phase: "RECOVERING" });
  world.write(setPath(electing.id), replicaSetDocument.encode(electing));
  world.known().reader.noteOwnSet(set(39), 0);
  const reconnect = () => {
    world.asked.length = 0;
    world.coordinator.cut();
    world.until("connected again", () => world.asked.length > 0);
  };
  reconnect();
  world.pass(70);
  expect(world.asked.length).toBeLessThan(30);
  const urgent = [setPath(electing.id), nodePath(idOf(120))];
  expect(world.asked).toEqual(expect.arrayContaining(urgent));
  world.pass(5000);
  expect([world.asked.length, new Set(world.asked).size]).toEqual([163, 163]);

  // A decision does not wait for the turn of a document.
  reconnect();
  world.write(setPath(set(37).id), replicaSetDocument.encode(set(37, { epoch: 6 })));
  world.settled(world.coordinator.read("/", { fresh: true }));
  expect(world.settled(world.reader.catchUp())).toBe(true);
  expect(world.reader.sets![37]!.document.epoch).toBe(6);
});

test("a document that is gone is not read again after a reconnect", () => {
  const world = new ReaderWorld(SEED, 2).known();
  const path = setPath(set(1).id);
  // Its read finds it missing before the list does, and sets a watch.
  const list = world.coordinator.list;
  world.coordinator.list = async (...request) => {
    const listed = await list(...request);
    if (request[0] === "/sets" && world.ensemble.view.has(path))
      world.change({ kind: "remove", path, version: 0 });
    return listed;
  };
  for (let reconnects = 0; reconnects < 2; reconnects++) {
    world.asked.length = 0;
    world.coordinator.cut();
    world.pass(2000);
    expect(world.asked.includes(path)).toBe(reconnects === 0);
  }
});

test("a predecessor is reported only when it is no member any more", () => {
  const world = new ReaderWorld(SEED, 1).known();
  world.write(nodePath(idOf(3)), nodeDocument.encode({ ...node(3), host: "h1" }));
  world.change({ kind: "remove", path: presencePath(idOf(3)), version: 0 });
  world.pass(1000);
  expect(world.predecessors).toEqual([]);
  const dropped = set(0, { members: set(0).members.slice(0, 2) });
  world.write(setPath(dropped.id), replicaSetDocument.encode(dropped));
  world.until("reported", () => world.predecessors.includes(idOf(3)));
});

test("this node is its set's writer while it serves in that epoch, at once", () => {
  const world = new ReaderWorld(SEED, 2).known();
  const { reader } = world;
  const writers: (string | undefined)[] = [];
  world.topology.onChange(() => writers.push(world.set(0).writer?.id));
  expect(world.set(0).writer).toBeUndefined();
  expect(world.set(0).replicas).toHaveLength(3);
  reader.setServing(5);
  expect(world.set(0).writer?.id).toBe(OWN);
  reader.noteOwnSet(set(0, { epoch: 6, writer: idOf(2) }), 1);
  expect(world.set(0).writer?.id).toBe(idOf(2));
  // What a watch brings is older.
  world.write(setPath(idOf(SET + 1)), replicaSetDocument.encode(set(1, { epoch: 9 })));
  world.until("read", () => world.set(1).epoch === 9);
  expect(world.set(0)).toMatchObject({ epoch: 6, writer: { id: idOf(2) } });
  reader.setServing(undefined);
  reader.noteOwnSet(set(0, { epoch: 7 }), 2);
  expect(world.set(0)).toMatchObject({ epoch: 7, writer: undefined });
  reader.setServing(7);
  expect(world.set(0).writer?.id).toBe(OWN);
  const versions = world.versions.toSorted((a, b) => a - b);
  expect(world.versions).toEqual(versions);
  expect(writers).toEqual([OWN, idOf(2), idOf(2), idOf(2), undefined, OWN]);
});

test("a set that is retired is in no picture any more, and its node in none", () => {
  const world = new ReaderWorld(SEED, 3).known();
  const { reader } = world;
  reader.noteOwnSet(set(0, { slots: [] }), 1);
  reader.setServing(5);
  world.write(setPath(idOf(SET + 1)), replicaSetDocument.encode(set(1, { slots: [] })));
  world.until("read", () => world.set(1).slots.length === 0);
  world.change({ kind: "remove", path: setPath(idOf(SET + 1)), version: 1 });
  world.until("another set is gone", () => world.topology.value.sets.length === 2);
  world.change({ kind: "remove", path: setPath(idOf(SET)), version: 0 });
  world.pass(200);
  // Until the node itself has found out why.
  expect(world.topology.value.setOf(OWN)?.id).toBe(idOf(SET));
  reader.forgetOwnSet();
  expect(world.topology.value.setOf(OWN)).toBeUndefined();
  world.pass(200);
  expect(world.topology.value.sets.map(({ id }) => id)).toEqual([idOf(SET + 2)]);
});

test("a document that is not understood is said once, and what was known of it stays", () => {
  const world = new ReaderWorld(SEED, 3).known();
  const newer = Buffer.from('{"format":2}');
  world.write(setPath(idOf(SET + 2)), newer);
  world.pass(1000);
  world.write(setPath(idOf(SET + 2)), newer, 1);
  world.write(setPath(idOf(SET + 1)), replicaSetDocument.encode(set(1, { epoch: 9 })));
  world.until("read", () => world.set(1).epoch === 9);
  expect(world.set(2).writer?.id).toBe(idOf(7));
  expect(world.lines.filter((line) => line.includes("not understood"))).toHaveLength(1);
});

test("in the end the picture is that of the documents, whatever becomes of the connection", () => {
  for (let seed = SEED; seed < SEED + 20; seed++) {
    const world = new ReaderWorld(seed, 4).known();
    const { random } = world;
    const versions = [0, 0, 0, 0];
    for (let step = 0; step < 60; step++) {
      const index = random.below(4);
      const document = set(index, {
        epoch: 6 + step,
        writer: idOf(3 * index + 1 + random.below(3)),
      });
      world.write(setPath(document.id), replicaSetDocument.encode(document), versions[index]!++);
      if (random.below(10) === 0) world.coordinator.cut();
      if (random.below(30) === 0) world.coordinator.expire();
      world.pass(random.below(100));
    }
    world.pass(5 * SESSION_MS);
    const shown = world.topology.value.sets.map(({ id, epoch }) => [id, epoch]);
    const written = [0, 1, 2, 3].map((index) => {
      const path = setPath(idOf(SET + index));
      const { id, epoch } = replicaSetDocument.parse(path, world.ensemble.view.get(path)!.data);
      return [id, epoch];
    });
    expect({ seed, shown }).toEqual({ seed, shown: written });
  }
});
