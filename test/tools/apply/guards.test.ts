import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import * as fs from "node:fs";
import { join } from "node:path";
import { connectionOf } from "../../../src/tools/apply/folder/folder-connection.ts";
import {
  differingPaths,
  readFolder,
  storeFolder,
} from "../../../src/tools/apply/folder/folder-store.ts";
import { MATCH_FOLDER } from "../../../src/tools/apply/match-folder.ts";
import { withLaterRule } from "../../support/later-rule.ts";
import {
  Bench,
  HOSTS,
  LATER_HOSTS,
  NEW,
  OLD,
  type Outcome,
  packageOf,
  removeBenches,
} from "./bench.ts";
import { emptyMachine, FATAL_SETTING } from "./model.ts";
import { ModelSite } from "./model-site.ts";

let serving: Bench;
let bench: Bench;

beforeAll(async () => {
  serving = await Bench.serving();
});
beforeEach(() => {
  bench = serving.copy();
});
afterAll(removeBenches);

const machine = (host: string) => bench.world.machines[host]!;

async function expectEnd(
  run: Promise<Outcome>,
  exitCode: number,
  ...parts: string[]
): Promise<string> {
  const outcome = await run;
  expect(outcome.exitCode, outcome.text).toBe(exitCode);
  for (const part of parts) expect(outcome.text).toContain(part);
  return outcome.text;
}

async function expectRefusal(
  flags: Parameters<Bench["apply"]>[0],
  ...parts: string[]
): Promise<string> {
  const filesOf = () =>
    Object.values(bench.world.machines).map(({ files, version }) => [{ ...files }, version]);
  const before = filesOf();
  const text = await expectEnd(bench.apply(flags), 2, ...parts);
  expect([filesOf(), bench.world.stops]).toEqual([before, []]);
  return text;
}

/** `meanwhile` happens between the question and its answer. */
function siteWithDelay(meanwhile: () => void): ModelSite {
  const site = new ModelSite(bench.world, bench.programs);
  site.ask = () => {
    meanwhile();
    return Promise.resolve(true);
  };
  return site;
}

function lose(...hosts: string[]): void {
  for (const host of hosts) bench.world.machines[host] = emptyMachine(host);
  bench.pass(1);
}

describe("cluster apply", () => {
  test("restarts only what has changed, the primary and ZooKeeper's leader last", async () => {
    Object.assign(bench.world, { primary: "db2", leader: "db1" });
    bench.set("maxclients", "500", ["db2", "db3"]);
    bench.edit("db1/dkv.conf", (text) => `${text}# a comment\n`);
    for (const host of ["db1", "db2"])
      bench.edit(`${host}/zoo.cfg`, (text) => `${text}maxClientCnxns=99\n`);
    await expectEnd(bench.apply(), 0, "+ maxclients 500", "only in comments");
    expect(bench.world.stops).toEqual([
      "db3 dkv",
      "db2 dkv",
      "db2 dkv-zookeeper",
      "db1 dkv-zookeeper",
    ]);
    expect(bench.world.outages).toEqual([]);
  });

  test("shows a change by hand without its secrets, and keeps the former file and unknown ones", async () => {
    const { files } = machine("db2");
    files["secrets.conf"] += "requirepass hunter2\n# hunter3\nhunter4\n";
    files["mine.pem"] = "mine\n";
    const text = await expectEnd(
      bench.apply(),
      0,
      "secrets.conf was changed on the machine",
      "- requirepass ***",
      "db2 keeps",
    );
    expect(text).not.toContain("hunter");
    expect([machine("db2").replaced[0]!["secrets.conf"], files["mine.pem"]]).toEqual([
      expect.stringContaining("hunter2"),
      "mine\n",
    ]);
  });

  test("takes away a file that it has installed, once the folder lacks it", async () => {
    fs.writeFileSync(join(bench.path, "db2/more.conf"), "maxclients 5\n");
    await bench.apply();
    fs.rmSync(join(bench.path, "db2/more.conf"));
    await expectEnd(bench.apply(), 0, "no longer in the folder");
    expect(machine("db2").files).not.toHaveProperty(["more.conf"]);
  });

  test("stops at a node that does not come back, and applies the fix although the check fails", async () => {
    bench.set(...(FATAL_SETTING.split(" ") as [string, string]));
    await expectEnd(bench.apply(), 1, "dkv on db2 is starting", "journalctl -eu dkv");
    await expectEnd(bench.apply(), 1, "continues without db3");
    expect(bench.world.stops).toEqual(["db2 dkv"]);
    bench.set("maxclients", "2000");
    await expectEnd(bench.apply(), 0);
    expect(bench.world.outages).toEqual([]);
  });

  test("names --despite for a finding that the change fixes", async () => {
    bench.world.findings["clients-near-limit"] = "maxclients 20000";
    bench.set("maxclients", "20000");
    await expectEnd(bench.apply(), 1, "The check fails now", "--despite clients-near-limit");
    expect(bench.world.stops).toEqual([]);
    await expectEnd(bench.apply({ despite: ["clients-near-limit"] }), 0);
  });

  test("restarts no ZooKeeper server while another is outside the quorum, although the nodes do not know", async () => {
    bench.edit("db2/zoo.cfg", (text) => `${text}maxClientCnxns=99\n`);
    machine("db3").services["dkv-zookeeper"]!.ticks = -1000;
    await expectEnd(bench.apply(), 1, "no majority without db2");
    expect(bench.world.stops).toEqual([]);
  });

  test("sets up one empty machine of a cluster that serves", async () => {
    lose("db3");
    await expectRefusal({}, "db3 has no dkv", "--package");
    await expectEnd(bench.apply({ package: packageOf(NEW) }), 0);
  });

  test("works with the operator's own ZooKeeper, and a backup in S3", async () => {
    bench = await Bench.serving(OLD, { zookeeper: "zk1,zk2,zk3/dkv", backupTo: "s3://bucket/dkv" });
    await expectEnd(bench.apply({ package: packageOf(NEW) }), 0);
    expect(bench.world.stops).toEqual(["db2 dkv", "db3 dkv", "db1 dkv"]);
  });

  test("finds nothing to do on machines that were set up by hand, and notes that they have a cluster", async () => {
    fs.rmSync(join(bench.path, "state.json"));
    for (const host of HOSTS) machine(host).applied = {};
    await expectEnd(bench.apply(), 0, "Nothing to do");
    expect(readFolder(bench.path).record.cluster).toBe("begun");
  });

  test("changes nothing if the answer is no", async () => {
    bench.set("maxclients", "500");
    bench.answer = false;
    await expectEnd(bench.apply(), 1, "nothing was changed");
    expect(bench.world.stops).toEqual([]);
  });
});

describe("cluster apply refuses", () => {
  test.each([[HOSTS], [["db1", "db2"]]])(
    "to begin a cluster in place of a lost one, without %p",
    async (hosts) => {
      lose(...hosts);
      await expectRefusal({ package: packageOf(NEW) }, "--restore", "--from");
    },
  );

  test("to begin a cluster beside the backup of a folder that has no record", async () => {
    fs.rmSync(join(bench.path, "state.json"));
    lose(...HOSTS);
    for (const _ of [1, 2])
      await expectEnd(bench.apply({ package: packageOf(NEW) }), 1, "--restore");
    bench.pass(10);
    expect(bench.world.begun).not.toContain("cluster");
  });

  test("a package that cannot read the data of any one machine", async () => {
    machine("db3").services["dkv"]!.data!.format = 13;
    await expectRefusal({ package: packageOf(OLD) }, "format 13", "reads only up to 12");
  });

  test("a package that is too old", async () => {
    await expectRefusal({ package: packageOf("0.13.0") }, "the package is dkv 0.13.0", "0.14.0");
  });

  test("machines that are too old, until all their nodes are stopped", async () => {
    for (const host of HOSTS) machine(host).version = "0.11.0";
    const upgrade = { package: packageOf(NEW) };
    for (const host of HOSTS) {
      await expectRefusal(upgrade, `${host} has dkv 0.11.0`, "Upgrade all nodes to 0.14.0 first");
      machine(host).services["dkv"]!.activity = "stopped";
    }
    await expectRefusal({}, "db1 has dkv 0.11.0", "--package");
    await expectEnd(bench.apply(upgrade), 0);
    expect(HOSTS.map((host) => machine(host).version)).toEqual([NEW, NEW, NEW]);
  });

  test.each([
    ["db3/secrets.conf", "user ann on >hunter2 +@all -TRIAL", /db3\/secrets.conf:7: .*trial/],
    ["db3/secrets.conf", "user ann on >hunter2 (+trial ~*)", /db3\/secrets.conf:7: .*trial/],
    ["db3/users.acl", "user ann on >hunter2 +trial", /db3\/users.acl:2: .*trial/],
    ["db3/dkv.conf", 'rename-command TRIAL ""', /db3\/dkv.conf:\d+: .*trial/],
  ])("the way back while %s has: %s", async (file, line, message) => {
    using _ = withLaterRule(NEW);
    bench.set("aclfile", "/etc/dkv/users.acl", ["db3"]);
    fs.writeFileSync(join(bench.path, "db3/users.acl"), "# user old +trial\n");
    bench.edit(file, (text) => `${text}${line}\n`);
    const text = await expectRefusal({ package: packageOf(OLD) }, `dkv ${OLD} does not`);
    expect(text).toMatch(message);
    expect(text).not.toContain("hunter2");
    await expectEnd(bench.apply({ dryRun: true }), 0);
  });

  test("the way back while a stored user has a later rule", async () => {
    const back = { package: packageOf(OLD) };
    bench.world.info = {
      data_oldest_version: "0.14.1",
      data_oldest_version_for: "ACL rules for trial",
    };
    await expectRefusal(back, "ACL rules for trial", "ACL LIST");
    await expectEnd(bench.apply({ package: packageOf("0.14.1"), dryRun: true }), 0);
  });

  test.each([
    "ssl.keyStore.location=/etc/zookeeper/server.jks",
    "ssl.keyStore.type=PKCS12",
    "ssl.keyStore.password=hunter2",
  ])("to work without ZooKeeper's roles, which %s hides", async (line) => {
    bench.edit("db2/zoo.cfg", (text) => `${text}${line}\n`);
    const text = await expectRefusal({}, "in the quorum", "clientPortAddress=127.0.0.1");
    expect(text).toMatch(/db2\/zoo.cfg:\d+: /);
    expect(text).not.toContain("hunter2");
    // A restore would take such servers for a lost ensemble, and empty them.
    const installed = fs.readFileSync(join(bench.path, "db2/zoo.cfg"), "latin1");
    machine("db2").files["zoo.cfg"] = installed;
    bench.edit("db2/zoo.cfg", (text) => `${text}clientPortAddress=127.0.0.1\nclientPort=2182\n`);
    await expectRefusal({ restore: true }, "/etc/dkv-zookeeper/zoo.cfg:", "install --update db2");
    machine("db2").files["zoo.cfg"] = fs.readFileSync(join(bench.path, "db2/zoo.cfg"), "latin1");
    await expectEnd(bench.apply(), 0, "Nothing to do");
  });

  test("settings that would end a start, on all machines at once, and before it touches an empty one", async () => {
    const breakTwo = () => bench.set("replicaof", "no one", ["db2", "db3"]);
    breakTwo();
    expect(
      await expectRefusal({ dryRun: true }, "db2/dkv.conf", "No machine was changed"),
    ).toContain("db3/dkv.conf");
    bench = Bench.afterInit();
    breakTwo();
    await expectRefusal({ package: packageOf(NEW) }, "db2/dkv.conf", "No machine was changed");
    expect(HOSTS.map((host) => machine(host).version)).toEqual([undefined, undefined, undefined]);
  });

  test("in a dry run all that a machine's check would, and Redis's files also on an empty machine", async () => {
    bench.set("maxclients", "500");
    for (const finding of ["redis-files-unread", "secret-exposed", "directory-unusable"] as const) {
      machine("db2").finding = finding;
      await expectRefusal({ dryRun: true }, `db2 has ${finding}`);
    }
    machine("db2").finding = "backup-directory-unusable";
    bench.set("backup-to", "/var/backups/dkv/other");
    await expectEnd(bench.apply({ dryRun: true }), 0, "let dkv write");
    bench = Bench.afterInit();
    machine("db2").finding = "zookeeper-cannot-run";
    await expectEnd(bench.apply({ package: packageOf(NEW), dryRun: true }), 0);
    machine("db2").finding = "redis-files-unread";
    await expectRefusal({ package: packageOf(NEW) }, "db2 has redis-files-unread");
  });

  test("to install a package if the format has risen while the operator read the plan", async () => {
    const site = siteWithDelay(() => {
      for (const host of HOSTS) machine(host).services["dkv"]!.data!.format = 13;
    });
    for (const host of HOSTS) machine(host).services["dkv"]!.data!.format = 10;
    await expectEnd(bench.run(MATCH_FOLDER, { package: packageOf(OLD) }, site), 1, "format 13");
    expect(HOSTS.map((host) => machine(host).version)).toEqual([NEW, NEW, NEW]);
  });

  test("a folder that was edited while the operator read the plan", async () => {
    bench.set("maxclients", "500");
    const site = siteWithDelay(() => bench.set("maxclients", "600"));
    await expectEnd(bench.run(MATCH_FOLDER, {}, site), 2, "has changed since");
    expect(bench.world.stops).toEqual([]);
  });

  test("a file that is no package", async () => {
    await expectRefusal({ package: join(bench.path, "password") }, "no .deb");
    const cutShort = join(bench.path, "short.deb");
    fs.writeFileSync(cutShort, fs.readFileSync(packageOf(NEW)).subarray(0, -20));
    await expectRefusal({ package: cutShort }, "cut short");
  });

  test("a second operator, and frees its own locks", async () => {
    machine("db2").lockHolder = "ann@laptop";
    await expectRefusal({}, "ann@laptop");
    expect(machine("db1").lockHolder).toBeUndefined();
  });

  test("a copy of the folder from before a restore by hand", async () => {
    machine("db1").files["dkv.conf"] = machine("db1").files["dkv.conf"]!.replace(
      /^zookeeper .*/m,
      "$&-restored",
    );
    await expectRefusal({}, "/dkv-restored on db1");
  });

  test("a new password, which is the work of rotate", async () => {
    for (const host of HOSTS)
      bench.edit(`${host}/secrets.conf`, (text) =>
        text.replace(/requirepass .*/, "requirepass new"),
      );
    await expectRefusal({}, "cluster rotate password");
  });

  test("the folder of another cluster", async () => {
    const { world } = bench;
    bench = Object.assign(Bench.afterInit(), { world });
    await expectRefusal({}, "db1 belongs to another cluster");
  });

  test("a machine with data, but without settings", async () => {
    machine("db2").files = {};
    await expectRefusal({}, "the data of another server");
  });

  test.each([
    [
      "db2/dkv.conf",
      (text: string) => text.replace("peer-port", "peer-prot"),
      /db2\/dkv.conf:\d+: .*Did you mean 'peer-port'/,
    ],
    ["db2/dkv.conf", (text: string) => `${text}logfile "a\n`, /db2\/dkv.conf:\d+: unbalanced/],
    ["db2/dkv.conf", (text: string) => `${text}maxclients\u00a0500\n`, /db2\/dkv.conf:\d+: /],
    [
      "db2/dkv.conf",
      (text: string) => text.slice(0, 200),
      /db2\/dkv.conf:\d+: the file is cut short/,
    ],
    [
      "db2/dkv.conf",
      (text: string) => text.replace("ip db2", "ip db1"),
      /db2\/dkv.conf:\d+: .* db1:6379/,
    ],
    [
      "db2/dkv.conf",
      (text: string) => text.replace("include secrets", "include secret"),
      /db2\/dkv.conf:\d+: .*secret.conf/,
    ],
    ["db3/secrets.conf", (text: string) => `${text}hunter2\n`, /db3\/secrets.conf:7: /],
    ["db3/secrets.conf", (text: string) => `${text}hunter2 # new\n`, /db3\/secrets.conf:7: /],
    [
      "db3/zoo.cfg",
      (text: string) => text.replace("=500", "=500 # ms"),
      /db3\/zoo.cfg:\d+: .*comment/,
    ],
    ["db3/myid", () => "2", /db3\/myid:1: /],
    ["state.json", () => "{", /state.json is damaged/],
  ])("a mistake in %s, with its place", async (file, change, message) => {
    bench.edit(file, change);
    for (const host of HOSTS) machine(host).answers = false;
    const text = await expectRefusal({});
    expect(text).toMatch(message);
    expect(text).not.toContain("hunter2");
  });
});

describe("the folder", () => {
  let secured: Bench;

  beforeAll(async () => {
    secured = await Bench.serving(NEW, { tls: true, gateways: ["app1"] });
  });

  test.each([
    ["a byte order mark", (text: string) => `\ufeff${text}`],
    ["CRLF", (text: string) => text.replaceAll("\n", "\r\n")],
    ["CR", (text: string) => text.replaceAll("\n", "\r")],
    ["no last newline", (text: string) => text.trimEnd()],
    ["UTF-16", (text: string) => Buffer.from(`\ufeff${text}`, "utf16le")],
    ["spaces at the ends of lines", (text: string) => text.replaceAll("\n", " \t\n")],
    ["blank lines around the text", (text: string) => `\n${text} \n\n`],
  ])("means the same with %s", async (name, save) => {
    bench = secured.copy();
    const before = readFolder(bench.path);
    for (const path of before.files.keys()) bench.edit(path, save);
    const after = readFolder(bench.path);
    expect(connectionOf(after)).toEqual(connectionOf(before));
    const kept = /spaces|blank/.test(name)
      ? /\.(conf|cfg)$|^(password|state)/
      : /^(password|state)/;
    expect(differingPaths(before.files, after.files).filter((it) => !kept.test(it))).toEqual([]);
    await expectEnd(bench.apply(), 0);
    expect(bench.world.stops).toEqual([]);
  });

  test("may have what editors and file managers leave", async () => {
    for (const name of [
      ".DS_Store",
      "dkv.conf~",
      "#dkv.conf#",
      ".dkv.conf.swp",
      "dkv.conf.bak",
      "Thumbs.db",
    ])
      for (const folder of ["", "db1"]) fs.writeFileSync(join(bench.path, folder, name), "x");
    fs.symlinkSync("ann@laptop.77", join(bench.path, "db1/.#dkv.conf"));
    fs.cpSync(join(bench.path, "db1"), join(bench.path, "db1.bak"), { recursive: true });
    fs.mkdirSync(join(bench.path, "notes"));
    await expectEnd(bench.apply(), 0, "Nothing to do");
  });

  test("has an edit whole, also if its process was killed after the first file", () => {
    const edit = { password: btoa("new\n"), "db1/myid": btoa("7\n"), "backup.key": null };
    fs.writeFileSync(join(bench.path, ".edit"), JSON.stringify(edit));
    bench.edit("password", () => "new\n");
    const folder = readFolder(bench.path);
    expect([folder.text("db1/myid"), folder.text("backup.key")]).toEqual(["7\n", undefined]);
    const kept = storeFolder(folder.with([["password", "newer\n"]]))!;
    const read = (...parts: string[]) => fs.readFileSync(join(...parts), "utf8");
    expect([
      read(bench.path, "db1/myid"),
      read(bench.path, "password"),
      read(kept, "password"),
    ]).toEqual(["7\n", "newer\n", "new\n"]);
    expect(fs.statSync(join(bench.path, "password")).mode & 0o077).toBe(0);
  });
});

describe("cluster apply --add", () => {
  const add = { add: LATER_HOSTS };

  test("says that the cluster becomes sharded, and gives each machine its zone and certificate", async () => {
    bench = await Bench.serving(NEW, { tls: true, zones: ["a", "b", "c"] });
    await expectRefusal({ ...add, package: packageOf(NEW) }, "--zones");
    await expectEnd(
      bench.apply({ ...add, zones: ["a", "b", "it's $c"], package: packageOf(NEW) }),
      0,
      "BECOMES SHARDED",
    );
    const folder = readFolder(bench.path);
    const { settings, files, services } = folder.machine("db6")!;
    const certificate = new X509Certificate(files.get("node.pem")!);
    expect([
      settings.get("availability-zone"),
      services.length,
      certificate.checkHost("db6"),
    ]).toEqual(["it's $c", 1, "db6"]);
    expect(certificate.verify(new X509Certificate(folder.files.get("ca.pem")!).publicKey)).toBe(
      true,
    );
  });

  test("leaves the mode alone for a single spare", async () => {
    await expectEnd(bench.apply({ add: ["db4"], package: packageOf(NEW) }), 0);
    expect(bench.world.mode).toBe("plain");
  });

  test("leaves the folder alone if a name is wrong", async () => {
    await expectRefusal({ add: ["db4", "db 5"] }, "'db 5'");
    await expectRefusal({ add: ["db4", "db9"] }, "cannot reach db9");
    await expectRefusal({ add: ["db3"], zones: ["a", "b"] }, "--zones");
    expect(readFolder(bench.path).machines.length).toBe(3);
  });
});
