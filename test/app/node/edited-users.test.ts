/** Edits of `user` lines, `aclfile` and `requirepass` beside the changes of commands, over restarts in virtual time. */
import { afterAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { NodeUsers, storeUsersInFile } from "../../../src/app/node/stored-users.ts";
import { readConfirmedFile, replaceSmallFile } from "../../../src/base/disk/whole-files.ts";
import { LOADED_USERS_PATH } from "../../../src/cluster/coordination/paths.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { Topology } from "../../../src/cluster/topology.ts";
import { UserLinks } from "../../../src/cluster/users/user-links.ts";
import { Config } from "../../../src/config/config.ts";
import { loadUsers, readLineDigests } from "../../../src/execution/access/configured-users.ts";
import { NO_USER } from "../../../src/execution/access/user.ts";
import { passwordRule } from "../../../src/execution/access/user-lines.ts";
import { Users } from "../../../src/execution/access/users.ts";
import { CONFIGURED_USERS_FILE } from "../../../src/store/directory/layout.ts";
import { CLUSTER_ID } from "../../cluster/recovery/reports.ts";
import { idOf, UsersWorld } from "../../cluster/users/users-world.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";

const directory = "/data";
const folder = mkdtempSync(join(tmpdir(), "dkv-edited-"));
const APP = "app on >first +@all";
const GUEST = "guest on >first +@all";
const lines = (...users: string[]) => users.flatMap((user) => ["--user", user]);
const password = (first: string) => ["--requirepass", first];
const passwordsOf = (users: Users, name = "default") =>
  ["first", "second", "third"].filter((word) => users.authenticate(name, word));

afterAll(() => rmSync(folder, { recursive: true }));

/** Directories that start as nodes of one cluster, or as servers by themselves. */
class Site {
  readonly world = new UsersWorld(1, 0);
  readonly disks = [0, 1, 2].map(() => new MemoryFileSystem());
  readonly #running = new Map<number, NodeUsers>();
  readonly #isCluster: boolean;
  config!: Config;

  constructor(isCluster = true) {
    this.#isCluster = isCluster;
  }

  /** Stops the node if it runs. */
  start(index: number, ...argv: string[]): Users {
    const { world } = this;
    const { clock, logger } = world;
    world.settled(this.#running.get(index)?.stop() ?? Promise.resolve());
    const config = Config.load({ argv, environment: {} });
    this.config = config;
    const users = new Users({ config, clock, clients: () => [], warn: () => undefined });
    const place = { fileSystem: this.disks[index]!, directory, config };
    if (!this.#isCluster) {
      storeUsersInFile(place, users, logger);
      return users;
    }
    const node = new NodeUsers({
      ...{ ...place, clock, logger, coordinator: world.operator },
      ...{ nodeId: idOf(index), clusterId: CLUSTER_ID, port: new UserLinks() },
      ...{ topology: new CurrentTopology(new Topology(1, [])), timeoutMs: () => 1000 },
      admitted: Promise.resolve(),
      onFatal: (error) => expect(error).toBeUndefined(),
    });
    this.#running.set(index, node);
    world.settled(node.start(users));
    world.pass(1000);
    return users;
  }

  /** As ACL SETUSER with all rules, or ACL DELUSER without any. */
  set(users: Users, name: string, word?: string): void {
    const others = (all: Users["lines"]) => [...all].filter(([each]) => each !== name);
    const own = word === undefined ? [] : [[name, `on ${passwordRule(word)} +@all`] as const];
    this.world.settled(users.store.change((all) => new Map([...others(all), ...own])));
    this.world.pass(1000);
  }

  get names(): string[] {
    return this.world.document!.users.map(([name]) => name).sort();
  }
}

describe("a cluster", () => {
  test("loads the users that an edit adds, changes and removes, and keeps those of commands", () => {
    const site = new Site();
    const other = site.start(1, ...lines(APP, GUEST, "kept on >first"));
    site.start(0, ...lines(APP, GUEST, "kept on >first"));
    site.set(other, "made", "first");
    site.set(other, "kept", "third");
    site.start(0, ...lines("app on >second +@all", "new on", "kept on >first"));
    expect(site.names).toEqual(["app", "kept", "made", "new"]);
    expect([passwordsOf(other, "app"), passwordsOf(other, "kept")]).toEqual([
      ["second"],
      ["third"],
    ]);
    site.start(0);
    expect(site.names).toEqual(["made"]);
  });

  test("keeps the changes of commands when nodes start with an unedited configuration, also new ones", () => {
    const site = new Site();
    const argv = [...lines(APP, GUEST), ...password("first")];
    const users = site.start(0, ...argv);
    site.set(users, "guest");
    site.set(users, "app", "second");
    site.set(users, "default", "third");
    const { usersVersion } = site.world.document!;
    for (const index of [0, 1, 1]) site.start(index, ...argv);
    site.start(2);
    expect(site.world.document!.usersVersion).toBe(usersVersion);
  });

  test("loads an edit once in a rolling restart, and no node with the former lines takes it back", () => {
    const site = new Site();
    const [before, after] = [
      [...lines(APP), ...password("first")],
      [...lines(APP, GUEST), ...password("second")],
    ];
    site.set(site.start(0, ...before), "default", "first");
    site.start(1, ...before);
    site.start(2, ...before);
    const users = site.start(0, ...after);
    site.start(1, ...before);
    expect([site.names, passwordsOf(users)]).toEqual([["app", "default", "guest"], ["second"]]);
    site.set(users, "guest");
    site.set(users, "default", "third");
    site.start(2, ...after);
    expect([site.names, passwordsOf(users)]).toEqual([["app", "default"], ["third"]]);
  });

  test("loads an edit that goes back to earlier lines", () => {
    const site = new Site();
    for (const argv of [lines(APP), lines(APP, GUEST), lines(APP)]) site.start(0, ...argv);
    expect(site.names).toEqual(["app"]);
  });

  test("does not load a file again after ACL LOAD, at any node", () => {
    const site = new Site();
    const file = join(folder, "users.acl");
    writeFileSync(file, `user ${APP}\n`);
    site.start(1, "--aclfile", file);
    const users = site.start(0, "--aclfile", file);
    writeFileSync(file, `user ${APP}\nuser ${GUEST}\n`);
    site.world.settled(users.store.change(() => loadUsers(site.config, () => undefined)));
    users.edits!.onWritten(readLineDigests(site.config));
    site.set(users, "guest");
    for (const index of [1, 0]) site.start(index, "--aclfile", file);
    expect(site.names).toEqual(["app"]);
  });

  test("of a release that noted no configuration starts unchanged, and loads the next edit", () => {
    const site = new Site();
    const argv = [...lines(APP, GUEST), ...password("first")];
    const users = site.start(0, ...argv);
    site.start(1, ...lines(APP, "local on"));
    site.set(users, "guest", "second");
    site.set(users, "default", "second");
    const { world } = site;
    const read = world.settled(world.operator.read(LOADED_USERS_PATH));
    world.settled(world.operator.remove(LOADED_USERS_PATH, read.kind === "ok" ? read.version : -1));
    for (const disk of site.disks.slice(0, 2)) disk.remove(`${directory}/${CONFIGURED_USERS_FILE}`);
    const { usersVersion } = world.document!;
    site.start(1, ...lines(APP, "local on"));
    site.start(0, ...argv);
    expect(world.document!.usersVersion).toBe(usersVersion);
    expect(world.lines.join()).toContain("nothing shows whether that was edited");
    site.start(0, ...lines(APP), ...password("first"));
    expect(site.names).toEqual(["app", "default"]);
  });

  test("takes the edited users of a new node, but refuses one with an unknown password", () => {
    const site = new Site();
    site.set(site.start(0, ...lines(APP, GUEST), ...password("first")), "default", "first");
    site.start(1, ...lines(APP), ...password("first"));
    expect(site.names).toEqual(["app", "default"]);
    for (let attempt = 0; attempt < 2; attempt++)
      expect(() => site.start(2, ...lines(APP), ...password("second"))).toThrow(
        "no other node has had it",
      );
  });

  test("refuses an edit that would open default, unless a line asks for that", () => {
    const site = new Site();
    site.start(0, ...lines(APP, "default on >first +@all"));
    for (let attempt = 0; attempt < 2; attempt++)
      expect(() => site.start(0, ...lines(APP))).toThrow("no longer defines the user default");
    expect(site.start(0, ...lines(APP, "default on nopass +get")).newcomer).not.toBe(NO_USER);
  });

  test("takes an edited requirepass beside the line that CONFIG REWRITE of Redis has written", () => {
    const site = new Site();
    const line = lines(`default on ${passwordRule("first")} ~* &* +@all`);
    site.start(0, ...line, ...password("first"));
    expect(passwordsOf(site.start(0, ...line, ...password("second")))).toEqual(["second"]);
  });
});

describe.each([
  ["a cluster", true],
  ["a server by itself", false],
])("%s with a stored default", (_, isCluster) => {
  test("takes an edited requirepass, and keeps the password of a command until then", () => {
    const site = new Site(isCluster);
    site.set(site.start(0, ...password("first")), "default", "first");
    const users = site.start(0, ...password("second"));
    expect(passwordsOf(users)).toEqual(["second"]);
    site.set(users, "default", "third");
    expect(passwordsOf(site.start(0, ...password("second")))).toEqual(["third"]);
    expect(passwordsOf(site.start(0, ...password("first")))).toEqual(["first"]);
    expect(passwordsOf(site.start(0))).toEqual(["first"]);
    expect(passwordsOf(site.start(0, ...password("second")))).toEqual(["second"]);
  });

  test("does not get back a password that a command has replaced, when a second one is added", () => {
    const site = new Site(isCluster);
    site.set(site.start(0, ...password("first")), "default", "third");
    const users = site.start(0, ...password("first"), "--requirepass-also", "second");
    expect(passwordsOf(users)).toEqual(["second", "third"]);
  });

  test("keeps the password of a command that the edit has, too, beside a second one", () => {
    const site = new Site(isCluster);
    site.set(site.start(0, ...password("first")), "default", "third");
    const users = site.start(0, ...password("third"), "--requirepass-also", "second");
    expect(passwordsOf(users)).toEqual(["second", "third"]);
  });
});

describe("a server by itself", () => {
  test("refuses an edited requirepass that its lines would overrule, until they agree", () => {
    const site = new Site(false);
    const line = (word: string) => lines(`default on ${passwordRule(word)} ~* &* +@all`);
    site.start(0, ...line("first"), ...password("first"));
    for (let attempt = 0; attempt < 2; attempt++)
      expect(() => site.start(0, ...line("first"), ...password("second"))).toThrow(
        "change them there too",
      );
    expect(passwordsOf(site.start(0, ...line("second"), ...password("second")))).toEqual([
      "second",
    ]);
    expect(passwordsOf(site.start(0, ...line("third"), ...password("second")))).toEqual(["third"]);
  });

  test("takes a damaged note of its configuration for none, and not for an edit", () => {
    const site = new Site(false);
    site.set(site.start(0, ...password("first")), "default", "second");
    const path = `${directory}/${CONFIGURED_USERS_FILE}`;
    const text = readConfirmedFile(site.disks[0]!, path).toString();
    replaceSmallFile(
      site.disks[0]!,
      path,
      text.replace(passwordRule("first"), passwordRule("third")),
    );
    expect(passwordsOf(site.start(0, ...password("first")))).toEqual(["second"]);
  });

  test("refuses lines that would take the place of a stored default, and leave it open", () => {
    const site = new Site(false);
    site.set(site.start(0), "default", "first");
    expect(() => site.start(0, ...lines(APP))).toThrow("would take its place without one");
    expect(passwordsOf(site.start(0, ...lines(APP), ...password("second")))).toEqual(["second"]);
  });
});
