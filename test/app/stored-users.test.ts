/** The users of a server by itself, in the file USERS, and what a cluster makes of them. */
import { expect, test } from "bun:test";
import { NodeUsers, storeUsersInFile } from "../../src/app/stored-users.ts";
import { CurrentTopology } from "../../src/cluster/current-topology.ts";
import { Topology } from "../../src/cluster/topology.ts";
import { UserLinks } from "../../src/cluster/users/user-links.ts";
import { Config } from "../../src/config/config.ts";
import { Users } from "../../src/execution/access/users.ts";
import { writeUsersFile } from "../../src/store/directory/users-file.ts";
import { idOf, UsersWorld } from "../cluster/users/users-world.ts";
import { TraceLogger } from "../sim/cluster/trace-logger.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

const directory = "/data";

function start(fileSystem: MemoryFileSystem, ...argv: string[]) {
  const lines: string[] = [];
  const config = Config.load({ argv, environment: {} });
  const clock = new SimulatedClock(0);
  const users = new Users({ config, clock, clients: () => [], warn: () => undefined });
  storeUsersInFile(
    { fileSystem, directory, config },
    users,
    new TraceLogger((line) => lines.push(line)),
  );
  const become = (name: string, rules = "on") => users.store.change(() => new Map([[name, rules]]));
  return { become, lines, names: () => [...users.lines.keys()] };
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
  expect(start(fileSystem).names()).toEqual(["old"]);
});

test("a rule of a later version ends the start", () => {
  expect(() => start(withUser("on later"))).toThrow(
    "/data/USERS: the stored rule 'later' is not known",
  );
});

/** Starts a node with `requirepass`, whose file has a `default` without a password. */
function join(world: UsersWorld, requirepass: string): Users {
  const { clock, logger } = world;
  const fileSystem = new MemoryFileSystem();
  const lines = new Map([["default", "on nopass +@all"]]);
  writeUsersFile(fileSystem, directory, { clusterId: "", lines });
  const config = Config.load({ argv: ["--requirepass", requirepass], environment: {} });
  const users = new Users({ config, clock, clients: () => [], warn: () => undefined });
  const node = new NodeUsers({
    ...{ fileSystem, directory, config, clock, logger, coordinator: world.operator },
    ...{ nodeId: idOf(0), clusterId: "c", admitted: Promise.resolve(), port: new UserLinks() },
    ...{ topology: new CurrentTopology(new Topology(1, [])), timeoutMs: () => 1000 },
  });
  world.settled(node.start(users));
  return users;
}

test("a directory that begins a cluster keeps the protection of requirepass", () => {
  const users = join(new UsersWorld(1, 0), "secret");
  const logins = ["secret", "other"].map((word) => users.authenticate("default", word)?.name);
  expect(logins).toEqual(["default", undefined]);
});

test.each([
  ["", "clients need no password"],
  ["first", "with other passwords"],
])("a node warns that its requirepass has no effect after one with '%s'", (first, warning) => {
  const world = new UsersWorld(1, 0);
  join(world, first);
  expect(world.lines.join()).not.toContain("requirepass has no effect");
  join(world, "second");
  expect(world.lines.join()).toContain(warning);
});
