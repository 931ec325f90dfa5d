/** Members that came back as others after a loss of power, in the documents of a coordinator in memory. */
import { beforeEach, describe, expect, test } from "bun:test";
import {
  nodeDocument,
  presenceDocument,
  type ReplicaSetDocument,
  replicaSetDocument,
} from "../../../src/cluster/coordination/documents.ts";
import type { MemoryCoordinator } from "../../../src/cluster/coordination/memory-coordinator.ts";
import { nodePath, presencePath, setPath } from "../../../src/cluster/coordination/paths.ts";
import { goOnAlone, takeOver } from "../../../src/cluster/operator/take-over.ts";
import { TAKEN_OVER } from "../../../src/cluster/replication/claim.ts";
import { CoordinatedWorld } from "../node/coordinated-world.ts";

const idOf = (at: number) => at.toString(16).padStart(40, "0");
const memberOf = (at: number, incarnation = 1) => ({ nodeId: idOf(at), incarnation });
const SET = "5".repeat(40);
const SET_OF_THREE: ReplicaSetDocument = {
  ...{ format: 1, id: SET, epoch: 3, phase: "ACTIVE", writer: idOf(1), claim: "c".repeat(32) },
  ...{ members: [memberOf(1), memberOf(2), memberOf(3)], learners: [] },
  ...{ writeQuorum: 2, replicationFactor: 3, slots: [{ start: 0, end: 1023 }] },
  isDraining: false,
};

let world: CoordinatedWorld;
let coordinator: MemoryCoordinator;

beforeEach(() => {
  world = new CoordinatedWorld(1);
  world.makeFolders();
  coordinator = world.connect();
  world.until("connected", () => coordinator.session.state === "connected");
});

function store(document: ReplicaSetDocument): void {
  const data = replicaSetDocument.encode(document);
  world.settled(coordinator.create(setPath(SET), data, "durable"));
}

const setNow = () =>
  replicaSetDocument.parse(setPath(SET), world.ensemble.view.get(setPath(SET))!.data);

/** `presentAs`: what the presence says, 0: there is none. */
function describeNode(at: number, incarnation: number, presentAs = incarnation): void {
  const id = idOf(at);
  const node = nodeDocument.encode({
    ...{ format: 1, id, host: "h", port: 1, peerPort: 1, hostname: "", incarnation },
    ...{ bootId: "00000000-0000-4000-8000-000000000001", version: "1" },
  });
  world.settled(coordinator.create(nodePath(id), node, "durable"));
  if (presentAs === 0) return;
  const data = presenceDocument.encode({
    ...{ format: 1, nodeId: id, incarnation: presentAs, setId: SET, sessionNonce: "a".repeat(32) },
  });
  world.settled(coordinator.create(presencePath(id), data, "ephemeral"));
}

function ask(
  at = 2,
  isLeading = false,
  gone: readonly number[] = [],
  heardEpoch = 0,
): string | undefined {
  const { logger } = world;
  const leads = () => isLeading;
  const without = gone.map(idOf);
  const set = { setId: SET, nodeId: idOf(at), heardEpoch };
  return world.settled(takeOver({ coordinator, logger, ...set, without, leads }));
}

describe("takeOver", () => {
  beforeEach(() => store(SET_OF_THREE));

  test("members that came back are listed as what they are, in the same epoch", () => {
    for (const at of [1, 2, 3]) describeNode(at, 2);
    expect(ask()).toBeUndefined();
    const members = [memberOf(1, 2), memberOf(2, 2), memberOf(3, 2)];
    const phase = "RECOVERING";
    expect(setNow()).toEqual({ ...SET_OF_THREE, phase, members, claim: TAKEN_OVER });
    expect(world.lines.join()).toContain("is given up");
    expect(ask()).toStartWith("ERR the replica set's primary");
  });

  test("two of three will do, and the third stays as it is listed", () => {
    describeNode(1, 1, 0);
    describeNode(2, 2);
    expect(ask()).toStartWith("ERR too few members of the replica set are there: start 1 more");
    describeNode(3, 3);
    expect(ask()).toBeUndefined();
    expect(setNow().members).toEqual([memberOf(1), memberOf(2, 2), memberOf(3, 3)]);
  });

  test("nothing is given up while the writer is there, or another can be elected", () => {
    describeNode(1, 1);
    describeNode(2, 2);
    describeNode(3, 2);
    expect(ask(2)).toStartWith("ERR the replica set's primary");
    expect(ask(1, true)).toStartWith("ERR the replica set's primary");
    expect(setNow()).toEqual(SET_OF_THREE);
    // It has restarted, and is no writer any more: with the others as they are it cannot be one.
    expect(ask(1)).toBeUndefined();
    expect(setNow().members).toEqual([memberOf(1), memberOf(2, 2), memberOf(3, 2)]);
  });

  test("two that are as they are listed elect a writer by themselves", () => {
    describeNode(1, 2);
    describeNode(2, 1);
    describeNode(3, 1);
    expect(ask()).toStartWith("ERR enough members");
    expect(setNow()).toEqual(SET_OF_THREE);
  });

  test("documents that are older than what the node has heard of are named as what is wrong", () => {
    for (const at of [1, 2, 3]) describeNode(at, 2);
    const { epoch } = SET_OF_THREE;
    expect(ask(2, false, [], epoch + 1)).toContain("the coordinator was put back to older data");
    expect(setNow()).toEqual(SET_OF_THREE);
    expect(ask(2, false, [], epoch)).toBeUndefined();
  });

  test("a presence that the last process has left behind is nobody's", () => {
    for (const at of [1, 2, 3]) describeNode(at, 2, 1);
    expect(ask()).toStartWith("ERR too few members of the replica set are there: start 2 more");
    expect(setNow()).toEqual(SET_OF_THREE);
  });

  test("a document that changes meanwhile is read again, and not written over", () => {
    for (const at of [1, 2, 3]) describeNode(at, 2);
    const other = world.connect();
    world.until("connected", () => other.session.state === "connected");
    const { logger } = world;
    const set = { setId: SET, nodeId: idOf(2), without: [], heardEpoch: 0 };
    const takingOver = takeOver({ coordinator, logger, ...set, leads: () => false });
    const newer = { ...SET_OF_THREE, isDraining: true };
    const written = other.write(setPath(SET), replicaSetDocument.encode(newer), 0);
    expect(world.settled(takingOver)).toBeUndefined();
    expect(world.settled(written).kind).toBe("ok");
    expect(setNow()).toMatchObject({ isDraining: true, members: [memberOf(1, 2), {}, {}] });
  });

  test("without the coordinator nothing is done, and a lost answer is an open outcome", () => {
    for (const at of [1, 2, 3]) describeNode(at, 2);
    const { multi } = coordinator;
    coordinator.multi = () => Promise.resolve({ kind: "unknown" });
    expect(ask()).toStartWith("TRYAGAIN whether it was done");
    coordinator.multi = multi;
    world.settled(coordinator.close());
    expect(ask()).toStartWith("TRYAGAIN the coordinator");
    expect(setNow()).toEqual(SET_OF_THREE);
  });
});

describe("takeOver without nodes that are gone for good", () => {
  const writeQuorum = 1;

  test("a set of two whose writer is gone is the other one's, which plain TAKEOVER never does", () => {
    store({ ...SET_OF_THREE, members: [memberOf(1), memberOf(2)], writeQuorum });
    describeNode(1, 1, 0);
    describeNode(2, 1);
    expect(ask()).toContain("start 1 more of its nodes");
    expect(ask()).toContain("CLUSTER FAILOVER TAKEOVER WITHOUT <node-id>");
    expect(ask(2, false, [1])).toBeUndefined();
    const led = { phase: "RECOVERING", writer: idOf(2), claim: TAKEN_OVER } as const;
    expect(setNow()).toEqual({ ...SET_OF_THREE, ...led, members: [memberOf(2)], writeQuorum });
    expect(world.lines.join()).toContain(idOf(1));
  });

  test("only members that are not there are given up, and only if they are needed", () => {
    store({ ...SET_OF_THREE, writeQuorum });
    describeNode(2, 1);
    describeNode(3, 2, 1);
    expect(ask(2, false, [4])).toContain("is not a member");
    expect(ask(2, false, [1, 2])).toStartWith(`ERR ${idOf(2)} is there`);
    expect(ask(2, false, [1, 3])).toStartWith(`ERR ${idOf(3)} is there`);
    expect(ask(2, false, [1])).toContain("start 1 more of its nodes");
    expect(setNow()).toEqual({ ...SET_OF_THREE, writeQuorum });
  });

  test("nobody is given up while those that are there can elect a writer", () => {
    store(SET_OF_THREE);
    for (const at of [2, 3]) describeNode(at, 1);
    expect(ask(2, false, [1])).toStartWith("ERR enough members");
    expect(setNow()).toEqual(SET_OF_THREE);
  });

  test("as many stay listed as the write quorum: a new node can take the place of one that is gone", () => {
    store(SET_OF_THREE);
    describeNode(3, 1);
    expect(ask(3, false, [1, 2])).toContain("name 1 fewer");
    expect(ask(3, false, [1])).toBeUndefined();
    expect(setNow()).toMatchObject({ writer: idOf(3), members: [memberOf(2), memberOf(3)] });
  });
});

describe("goOnAlone", () => {
  const alone = { ...SET_OF_THREE, members: [memberOf(1)], writeQuorum: 1 };
  const goOn = (document: ReplicaSetDocument, node: ReturnType<typeof memberOf>) => {
    store(document);
    const { logger } = world;
    world.settled(goOnAlone({ coordinator, logger }, { document, version: 0 }, node));
    return setNow().members;
  };

  test("the only member is listed as what it is now", () => {
    const identity = { ...memberOf(1, 2), clusterId: "c".repeat(40) };
    expect(goOn(alone, identity)).toEqual([memberOf(1, 2)]);
    expect(world.lines.join()).toContain("is given up");
  });

  test("an older copy of it is not, nor is another node", () => {
    expect(goOn({ ...alone, members: [memberOf(1, 3)] }, memberOf(1, 2))).toEqual([memberOf(1, 3)]);
    expect(world.lines.join()).not.toContain("is given up");
  });

  test("one of several waits for an operator", () => {
    expect(goOn(SET_OF_THREE, memberOf(1, 2))).toEqual([...SET_OF_THREE.members]);
  });
});
