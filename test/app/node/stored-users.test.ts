/** The users of a server by itself, in the file USERS, and what a cluster makes of them. */
import { expect, test } from "bun:test";
import { NodeUsers, storeUsersInFile } from "../../../src/app/node/stored-users.ts";
import {
  type ClusterDocument,
  clusterDocument,
  withUsers,
} from "../../../src/cluster/coordination/documents.ts";
import { CLUSTER_PATH } from "../../../src/cluster/coordination/paths.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { KeptDocuments } from "../../../src/cluster/orphan/kept-documents.ts";
import { Topology } from "../../../src/cluster/topology.ts";
import { UserLinks } from "../../../src/cluster/users/user-links.ts";
import { Config } from "../../../src/config/config.ts";
import { NO_USER } from "../../../src/execution/access/user.ts";
import { passwordRule, type UserLines } from "../../../src/execution/access/user-lines.ts";
import { Users } from "../../../src/execution/access/users.ts";
import { readUsersFile, writeUsersFile } from "../../../src/store/directory/users-file.ts";
import { CLUSTER_ID, clusterOf } from "../../cluster/recovery/reports.ts";
import { idOf, UsersWorld } from "../../cluster/users/users-world.ts";
import { TraceLogger } from "../../sim/cluster/trace-logger.ts";
import { flipBitAt } from "../../support/disk-damage.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const directory = "/data";

function start(fileSystem: MemoryFileSystem, ...argv: string[]) {
  const lines: string[] = [];
  const config = Config.load({ argv, environment: {} });
  const clock = new SimulatedClock(0);
  const users = new Users({ config, clock, clients: () => [], warn: () => undefined });
  const mend = storeUsersInFile(
    { fileSystem, directory, config },
    users,
    new TraceLogger((line) => lines.push(line)),
  );
  const become = (name: string, rules = "on") => users.store.change(() => new Map([[name, rules]]));
  return { become, mend, lines, names: () => [...users.lines.keys()] };
}

function withUser(rules = "on"): MemoryFileSystem {
  const fileSystem = new MemoryFileSystem();
  writeUsersFile(fileSystem, directory, { clusterId: "", lines: new Map([["old", rules]]) });
  return fileSystem;
}

test("a change is in effect only when it is stored, and a failing disk leaves a whole file", async () => {
  for (let changes = 0, isStored = false; !isStored; changes++) {
    const fileSystem = withUser();
    const server = start(fileSystem);
    fileSystem.changesLeft = changes;
    const error = await server.become("new").catch((each: Error) => each.message);
    fileSystem.changesLeft = Number.POSITIVE_INFINITY;
    isStored = error === undefined;
    expect(server.names()).toEqual([isStored ? "new" : "old"]);
    if (isStored) {
      expect([changes > 2, start(fileSystem).names()]).toEqual([true, ["new"]]);
      continue;
    }
    expect(error).toStartWith("ERR the users cannot be stored");
    expect(start(fileSystem).names()).toHaveLength(1);
    // The failed change may be in the file, so the same users as before have to be written, too.
    await server.become("old");
    expect(start(fileSystem).names()).toEqual(["old"]);
  }
});

test("users that no cluster could store are refused", async () => {
  const server = start(withUser());
  await expect(server.become("new", `~${"x".repeat(200_000)}`)).rejects.toThrow("at most 196608");
  expect(server.names()).toEqual(["old"]);
});

test("user lines take the place of the file, with a warning", async () => {
  const fileSystem = withUser();
  const server = start(fileSystem, "--user", "given on");
  expect([server.names(), server.lines]).toEqual([
    ["given"],
    [expect.stringContaining("no effect")],
  ]);
  await server.become("new");
  expect(start(fileSystem, "--user", "given on").names()).toEqual(["given"]);
});

test("the users of the file do not come back by themselves when the lines are gone", () => {
  const fileSystem = withUser();
  start(fileSystem, "--user", "given on");
  expect(() => start(fileSystem)).toThrow("/data/USERS.unused has the users from before");
  fileSystem.rename("/data/USERS.unused", "/data/USERS");
  expect(start(fileSystem).names()).toEqual(["old"]);
});

test("a rule of a later version ends the start", () => {
  expect(() => start(withUser("on later"))).toThrow(
    "/data/USERS: the stored rule 'later' is not known",
  );
});

/** Starts a node in the directory. It is an orphan if the world's operator has no connection. */
function startNode(world: UsersWorld, fileSystem: MemoryFileSystem, ...argv: string[]): Users {
  const { clock, logger } = world;
  const config = Config.load({ argv, environment: {} });
  const users = new Users({ config, clock, clients: () => [], warn: () => undefined });
  const node = new NodeUsers({
    ...{ fileSystem, directory, config, clock, logger, coordinator: world.operator },
    ...{ nodeId: idOf(0), clusterId: CLUSTER_ID, port: new UserLinks() },
    ...{ topology: new CurrentTopology(new Topology(1, [])), timeoutMs: () => 1000 },
    admitted: Promise.resolve(),
  });
  const isLost = world.operator.session.state !== "connected";
  world.settled(node.start(users, isLost ? Promise.resolve() : undefined));
  return users;
}

/** Starts a node with `requirepass`, whose file has a `default` without a password. */
function join(world: UsersWorld, requirepass: string, bob = "off"): Users {
  const fileSystem = new MemoryFileSystem();
  const lines = new Map([
    ["default", "on nopass +@all"],
    ["bob", bob],
  ]);
  writeUsersFile(fileSystem, directory, { clusterId: "", lines });
  return startNode(world, fileSystem, "--requirepass", requirepass);
}

test("a directory that begins a cluster keeps the protection of requirepass", () => {
  const users = join(new UsersWorld(1, 0), "secret");
  const logins = ["secret", "other"].map((word) => users.authenticate("default", word)?.name);
  expect(logins).toEqual(["default", undefined]);
});

test("a directory with a rule of a later version brings no users to a cluster", () => {
  const world = new UsersWorld(1, 0);
  expect(() => join(world, "", "on later")).toThrow("the stored rule 'later' is not known");
  expect(world.document).toBeUndefined();
});

const passwordsOf = (users: Users) =>
  ["first", "second", "third"].filter((word) => users.authenticate("default", word));

test("a node warns that its requirepass has no effect if the cluster has another password", () => {
  const world = new UsersWorld(1, 0);
  const fileSystem = new MemoryFileSystem();
  const users = startNode(world, fileSystem, "--requirepass", "first");
  world.settled(users.store.change(() => new Map([["default", `on ${passwordRule("second")}`]])));
  world.pass(1000);
  world.lines.length = 0;
  expect(passwordsOf(startNode(world, fileSystem, "--requirepass", "first"))).toEqual(["second"]);
  expect(world.lines.join()).toContain("with other passwords");
});

test("requirepass protects a node whose cluster has stored default without a password", () => {
  const world = new UsersWorld(1, 0);
  const open = join(world, "");
  const closed = join(world, "second");
  expect([passwordsOf(open).length, passwordsOf(closed)]).toEqual([3, ["second"]]);
  expect(world.lines.join()).toContain("clients need the password of requirepass");
  world.settled(open.store.change((lines) => new Map(lines).set("bob", "on")));
  world.pass(1000);
  expect([closed.lines.get("bob"), passwordsOf(closed)]).toEqual(["on", ["second"]]);
  // A password that is added joins the one that clients use.
  const third = passwordRule("third");
  const edit = (lines: UserLines) =>
    new Map(lines).set("default", `${lines.get("default")} ${third}`);
  world.settled(closed.store.change(edit));
  world.pass(1000);
  expect(passwordsOf(open)).toEqual(["second", "third"]);
});

/** Starts an orphan that has no file USERS, and has kept the cluster's document. */
function startOrphan(cluster: ClusterDocument, ...argv: string[]) {
  const world = new UsersWorld(1, 0);
  const { clock, logger } = world;
  const fileSystem = new MemoryFileSystem();
  const place = { fileSystem, directory, clock, logger };
  const kept = new KeptDocuments(
    { ...place, setId: () => "", onFatal: () => undefined },
    undefined,
  );
  void kept.note(CLUSTER_PATH, clusterDocument.encode(cluster), 0);
  world.settled(kept.close());
  world.operator.suspend();
  return { users: startNode(world, fileSystem, ...argv), log: world.lines.join() };
}

test.each([[[]], [["--user", "app on >first +@all"]]])(
  "an orphan without a copy of its cluster's users admits no client without a password: %j",
  (argv) => {
    const { users, log } = startOrphan(withUsers(clusterOf(1)), ...argv);
    expect([users.newcomer === NO_USER, passwordsOf(users)]).toEqual([true, []]);
    expect(users.authenticate("app", "first") !== undefined).toBe(argv.length > 0);
    expect(log).toContain("the file USERS of another node");
  },
);

test("an orphan without a copy is open if the cluster had no users, and takes requirepass", () => {
  expect(startOrphan(clusterOf(1)).users.newcomer.name).toBe("default");
  const { users } = startOrphan(withUsers(clusterOf(1)), "--requirepass", "second");
  expect(passwordsOf(users)).toEqual(["second"]);
});

test("a node's file has the version of its rules, also if 0.3.0 has written the same rules", () => {
  const world = new UsersWorld(1, 0);
  const fileSystem = new MemoryFileSystem();
  writeUsersFile(fileSystem, directory, { clusterId: CLUSTER_ID, lines: new Map([["a", "on"]]) });
  const users = startNode(world, fileSystem);
  const versionInFile = () => readUsersFile(fileSystem, directory)?.version;
  const first = world.document!.usersVersion;
  expect(versionInFile()).toBe(first);
  world.settled(users.store.change(() => new Map([["b", "on"]])));
  expect(versionInFile()).toBeGreaterThan(first);
  expect(versionInFile()).toBe(world.document!.usersVersion);
});

test("the scrub writes a damaged file again, with the users that were stored last", async () => {
  const fileSystem = withUser();
  const server = start(fileSystem);
  for (const name of ["old", "new"]) {
    flipBitAt(fileSystem, `${directory}/USERS`, 40);
    expect([server.mend(), server.mend()]).toEqual([true, false]);
    expect([...readUsersFile(fileSystem, directory)!.lines.keys()]).toEqual([name]);
    await server.become("new");
  }
});
