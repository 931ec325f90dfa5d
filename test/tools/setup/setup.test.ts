import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { createPrivateKey, X509Certificate } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { clusterSettings } from "../../../src/app/node/cluster-settings.ts";
import { checksumText } from "../../../src/base/bytes/checksum.ts";
import { LocalSystem } from "../../../src/base/process/local-system.ts";
import { Config } from "../../../src/config/config.ts";
import { memoryLimitBytes, thisMachine } from "../../../src/config/memory-limit.ts";
import { isCutShort } from "../../../src/tools/setup/machine-files.ts";
import { cluster, FolderMachine, ZOOKEEPER } from "./folder-machine.ts";

const HOSTS = ["db1.example", "192.0.2.2", "2001:db8::3"];
const HAS_OPENSSL = Bun.which("openssl") !== null;
if (!HAS_OPENSSL) console.warn("skipped: cluster init --tls: no openssl on the PATH");

let scratch: string;
let out: string;
let machine: FolderMachine;

beforeEach(() => {
  scratch = fs.mkdtempSync(join(tmpdir(), "dkv-setup-"));
  out = join(scratch, "out");
  machine = new FolderMachine(scratch, HOSTS[1]!);
});
afterEach(() => fs.rmSync(scratch, { recursive: true }));

const init = (...words: string[]) => cluster(new LocalSystem(), "init", "--out", out, ...words);
const install = (host = HOSTS[1]!, ...flags: string[]) =>
  cluster(machine, "install", join(out, host), ...flags);
const ending = (status: number, part: string) => ({ status, text: expect.stringContaining(part) });
const read = (...names: string[]) => fs.readFileSync(join(out, ...names), "utf8");
const ownFile = (name: string) => join(out, HOSTS[1]!, name);
const modeOf = (path: string) => fs.statSync(path).mode & 0o777;
const configIn = (folder: string) =>
  Config.load({ argv: [join(folder, "dkv.conf")], environment: {} });

/** Returns the content of each file below the folder, by its name. */
function filesOf(folder: string): Record<string, string> {
  const names = [...new Bun.Glob("**").scanSync(folder)].sort();
  return Object.fromEntries(
    names.map((name) => [name, fs.readFileSync(join(folder, name), "utf8")]),
  );
}

describe("cluster init --sets", () => {
  test("gives each node its own ports and directory, and a part of the memory", async () => {
    const outcome = await init(...HOSTS, "--sets", "2");
    for (const part of ["8080-8081", "data-2"]) expect(outcome).toEqual(ending(0, part));
    const view = { read: () => undefined, totalBytes: 10 * 2 ** 30 };
    for (const [at, dir] of ["data", "data-2"].entries()) {
      const config = Config.load({
        argv: [ownFile(`node-${at + 1}.conf`)],
        environment: {},
        machine: view,
      });
      expect(clusterSettings(config, { addresses: [], readText: read })).toMatchObject({
        shape: { mode: "sharded", initialSets: 2, sharesMachines: true },
        announced: { port: 6379 + at, peerPort: 16_379 + at },
      });
      expect([config.get("dir"), config.memoryBytes]).toEqual([`/var/lib/dkv/${dir}`, 3 * 2 ** 30]);
      expect([config.get("cluster-spread-primaries"), config.get("redis-compatibility")]).toEqual([
        true,
        "8",
      ]);
    }
  });

  test.each(["0", "33", "1.5", "--tls"])("refuses %s", async (count) => {
    expect(await init(...HOSTS, "--sets", count)).toEqual(ending(2, "from 1 to 32"));
  });

  test("is not installed where the nodes together exceed the memory", async () => {
    await init(...HOSTS, "--sets", "2");
    const bytes = Math.floor(0.6 * memoryLimitBytes(thisMachine()));
    fs.appendFileSync(ownFile("dkv.conf"), `maxmemory ${bytes}\n`);
    expect(await install()).toEqual(ending(2, "the 2 nodes need"));
  });

  test("finds nodes that are too small for the log segments of their cluster", async () => {
    await init(...HOSTS, "--sets", "2");
    const content = { cluster: { segmentBytes: 16 * 2 ** 20 } };
    const checksum = checksumText(JSON.stringify(content));
    machine.put("/var/lib/dkv/data/DOCUMENTS", JSON.stringify({ format: 1, content, checksum }));
    const checkWith = (file: string, size: string) => {
      fs.appendFileSync(ownFile(file), `maxmemory ${size}\n`);
      return cluster(machine, "check", "--local", join(out, HOSTS[1]!));
    };
    expect((await checkWith("dkv.conf", "200mb")).text).not.toContain("segments");
    expect(await checkWith("node-2.conf", "199mb")).toEqual(ending(1, "need maxmemory 200mb"));
  });

  test("has each node checked, installed and bundled", async () => {
    await init(...HOSTS, "--sets", "2");
    machine.listeners.set(6380, ["redis-server"]);
    expect(await install()).toEqual(ending(2, "has port 6380"));
    machine.listeners.set(6380, ["dkv", "/etc/dkv/node-2.conf"]);
    expect((await install()).status).toBe(0);
    expect(machine.started).toEqual(["enable --now --no-block dkv-zookeeper dkv@1 dkv@2"]);
    machine.journals.set("dkv@2", '2030-01-01T00:00:00+0000 db dkv[7]: {"level":30,"port":6380}');
    const bundle = join(scratch, "bundle.tar.gz");
    await cluster(machine, "check", "--local", "--bundle", bundle);
    const files = await new Bun.Archive(fs.readFileSync(bundle)).files();
    for (const name of ["node-2.conf", "dkv@2.journal"])
      expect(await files.get(`dkv-bundle/machine/${name}`)!.text()).toContain("6380");
  });
});

describe("cluster init", () => {
  test("writes the settings of one plain cluster, for names and both kinds of addresses", async () => {
    const backup = "/var/backups/dkv/a b";
    const result = await init(...HOSTS, "--zones", "z 0, z 1 ,z 2", "--backup-to", backup);
    expect(result).toEqual(ending(0, "16379; 2181, 2888, 3888"));
    for (const [index, host] of HOSTS.entries()) {
      const config = configIn(join(out, host));
      expect(config.warnings).toEqual([]);
      expect(clusterSettings(config, { addresses: [], readText: read })).toMatchObject({
        shape: { mode: "plain", replicationFactor: 3, writeQuorum: 2 },
        announced: { host, port: 6379, peerPort: 16_379 },
        zookeeper: { servers: HOSTS.map((each) => ({ host: each, port: 2181 })), chroot: "/dkv" },
      });
      expect(config.get("availability-zone")).toBe(`z ${index}`);
      expect(config.get("backup-to")).toBe(backup);
      expect(read(host, "myid")).toBe(`${index + 1}\n`);
      const servers = ["db1.example", "192.0.2.2", "[2001:db8::3]"].with(index, "0.0.0.0");
      expect(read(host, "zoo.cfg")).toContain(
        servers.map((server, at) => `server.${at + 1}=${server}:2888:3888\n`).join(""),
      );
      expect(read(host, "secrets.conf")).toBe(read(HOSTS[0]!, "secrets.conf"));
      expect(read(host, "backup.key")).toBe(read("backup.key"));
    }
  });

  test("gives the links between the machines TLS, which clients and MIGRATE do not see", async () => {
    await init(...HOSTS, "--gateways", "app1");
    expect((await install()).status).toBe(0);
    expect(machine.exists("/var/lib/dkv/data")).toBe(true);
    for (const [host, file] of [
      [HOSTS[1]!, "dkv.conf"],
      ["app1", "gateway.conf"],
    ] as const) {
      const config = Config.load({ argv: [join(out, host, file)], environment: {} });
      expect(Object.fromEntries(config.match(["*port", "*tls", "tls-*"]))).toMatchObject({
        ...{ port: "6379", "tls-port": "0", "http-tls": "no", "sentinel-tls": "no" },
        ...{ "tls-cluster": "yes", "zookeeper-tls": "yes", "tls-migrate": "no" },
      });
      expect(
        new X509Certificate(read(host, "node.pem")).checkIssued(
          new X509Certificate(read("ca.pem")),
        ),
      ).toBeTruthy();
    }
    expect(read(HOSTS[1]!, "zoo.cfg")).toContain("\nsslQuorum=true\n");
  });

  test("leaves it to the operator whether TLS for clients does without TLS to its own ZooKeeper", async () => {
    await init(...HOSTS, "--tls", "--zookeeper", "zk1/dkv");
    expect(await install()).toEqual(ending(2, "Set zookeeper-tls yes"));
  });

  test("makes four different secrets, prints none, and lets no other user read them", async () => {
    const { text } = await init(...HOSTS);
    const config = configIn(join(out, HOSTS[0]!));
    const password = read("password").trim();
    expect(config.get("requirepass")).toBe(password);
    expect(config.get("sentinel-password")).toBe(password);
    const all = [
      password,
      read("backup.key"),
      config.get("cluster-secret"),
      config.get("zookeeper-auth"),
    ];
    expect(new Set(all.join().match(/[\da-f]{64}/g)).size).toBe(4);
    expect(text).not.toMatch(/[\da-f]{64}/);
    expect(modeOf(out)).toBe(0o700);
    for (const name of Object.keys(filesOf(out))) expect(modeOf(join(out, name))).toBe(0o600);
  });

  test.each([
    ["a b", "missing required argument"],
    ["a b c d", "too many arguments"],
    ["a b A", "named twice"],
    ["a b ../c", "cannot reach '../c'"],
    ["a b c:6379", "without a port"],
    ["a b 192.0.2.300", "cannot reach"],
    ["a b localhost", "cannot reach"],
    ["a b 0::1", "cannot reach"],
    ["a b 192.0.2.3x", "cannot reach"],
    ["a 2001:db8::1 2001:db8:0::1", "named twice"],
    ["a b c --zones x,,z", "three names"],
    ["a b c --zookeeper --tls", "value is missing"],
    ["a b c --out --tls/folder", "value is missing"],
    ["a b password", "EEXIST"],
    ["a b c --zones x,y", "three names"],
    [`a b c --zones x,y,${"z".repeat(129)}`, "128 printable"],
    ["a b c --zookeeper zk:port", "expected host:port"],
    ["a b c --zookeeper zk1/dkv,zk2/dkv", "write the path once"],
    ["a b c --backup-to /mnt/backup", "cannot write a backup"],
    ["a b c --backup-to /var/backups/dkv/../other", "cannot write a backup"],
  ])("refuses %s, and leaves nothing", async (words, problem) => {
    expect(await init(...words.split(" "))).toEqual(ending(2, problem));
    expect(fs.existsSync(out)).toBe(false);
  });

  test("prints a command that a shell can run, whatever the folder's name", async () => {
    out = join(scratch, "Zoë's $new cluster");
    const [line] = /dkv cluster apply .*/.exec((await init(...HOSTS)).text)!;
    const { stdout } = Bun.spawnSync(["sh", "-c", `dkv() { printf %s "$3"; }; ${line}`]);
    expect(`${stdout}`).toBe(out);
  });

  test("begins zoo.cfg with a comment, since ZooKeeper loses a line with a byte order mark", async () => {
    await init(...HOSTS);
    expect(read(HOSTS[0]!, "zoo.cfg")).toStartWith("#");
  });

  test("keeps the folder of an earlier run", async () => {
    await init(...HOSTS);
    const before = filesOf(out);
    expect(await init(...HOSTS)).toEqual(ending(2, "Name a new folder"));
    expect(filesOf(out)).toEqual(before);
  });

  test("leaves nothing if OpenSSL fails", async () => {
    machine.failing = "openssl";
    const result = await cluster(machine, "init", "--out", out, "--tls", ...HOSTS);
    expect(result).toEqual(ending(2, "Install OpenSSL 3"));
    expect(fs.existsSync(out)).toBe(false);
  });

  test.skipIf(!HAS_OPENSSL)(
    "--tls certifies each host, and leaves no port in plaintext",
    async () => {
      expect(await init(...HOSTS, "--tls")).toEqual(ending(0, "cluster apply"));
      const authority = new X509Certificate(read("ca.pem"));
      for (const host of HOSTS) {
        const own = new X509Certificate(read(host, "node.pem"));
        expect([own.verify(authority.publicKey), own.ca]).toEqual([true, false]);
        expect(own.checkPrivateKey(createPrivateKey(read(host, "node.key")))).toBe(true);
        expect(host === HOSTS[0] ? own.checkHost(host) : own.checkIP(host)).toBe(host);
        expect(Object.values(filesOf(join(out, host))).join()).not.toContain(read("ca.key"));
      }
      for (const name of Object.keys(filesOf(out))) expect(modeOf(join(out, name))).toBe(0o600);

      expect((await install()).status).toBe(0);
      const config = configIn(machine.pathOf("/etc/dkv"));
      expect([config.get("port"), config.get("tls-cluster")]).toEqual([0, "yes"]);
      for (const name of ["sentinel-tls", "http-tls", "zookeeper-tls"] as const)
        expect(config.get(name)).toBe(true);
      const settings = read(HOSTS[1]!, "zoo.cfg") + read(HOSTS[1]!, "dkv.conf");
      for (const name of ["sslQuorum", "sslQuorumReloadCertFiles", "client.certReload"])
        expect(settings).toContain(`\n${name}=true\n`);
      expect(settings).not.toContain("\nclientPort");
      expect(settings.match(/\/etc\/\S+/g)!.filter((path) => !machine.exists(path))).toEqual([]);
    },
  );
});

describe("cluster install", () => {
  test("places the files for their services, also added ones, and starts both", async () => {
    await init(...HOSTS);
    fs.writeFileSync(join(out, HOSTS[1]!, "credentials"), "added");
    machine.put("/var/lib/dkv/data/lost+found");
    expect((await install()).status).toBe(0);
    const places = {
      "/etc/dkv": [
        "backup.key",
        "ca.pem",
        "credentials",
        "dkv.conf",
        "node.key",
        "node.pem",
        "secrets.conf",
      ],
      "/etc/dkv-zookeeper": ["zoo.cfg", "zookeeper-ca.pem", "zookeeper.pem"],
      "/var/lib/dkv-zookeeper": ["myid"],
    };
    for (const [place, names] of Object.entries(places)) {
      const folder = machine.pathOf(place);
      const expected = names.map((name) => [name, read(HOSTS[1]!, name)]);
      expect(filesOf(folder)).toEqual(Object.fromEntries(expected));
      for (const name of names) expect(modeOf(join(folder, name))).toBe(0o640);
    }
    expect(machine.started).toEqual(["enable --now --no-block dkv-zookeeper dkv"]);
  });

  test("checks and starts a gateway on any host, without Java or the backup's key", async () => {
    const tls = HAS_OPENSSL ? ["--tls"] : [];
    await init(...HOSTS, ...tls, "--backup-to", "s3://bucket/dkv", "--gateways", "any-gateway");
    machine.failing = ZOOKEEPER;
    machine.listeners.set(6379, ["redis-server"]).set(16_379, ["other"]);
    expect(await install("any-gateway")).toEqual(
      ending(2, "redis-server (process 77) has port 6379"),
    );
    machine.listeners.delete(6379);
    expect(await install("any-gateway")).toEqual({
      status: 0,
      text: expect.not.stringContaining("Warning"),
    });
    expect(machine.started).toEqual(["enable --now --no-block dkv-gateway"]);
    expect(JSON.stringify(filesOf(machine.pathOf("/etc/dkv")))).not.toContain("backup");
    expect((await cluster(machine, "check", "--local")).status).toBe(0);
    expect(await init(...HOSTS, "--gateways", HOSTS[0]!)).toEqual(ending(2, "named twice"));
  });

  test("accepts a named file that the machine has, an empty added one, and paths in comments", async () => {
    await init(...HOSTS);
    machine.put("/etc/dkv/aws");
    fs.chmodSync(machine.pathOf("/etc/dkv/aws"), 0o640);
    fs.writeFileSync(ownFile("users.acl"), "");
    const lines =
      "backup-to ''\r\nbackup-s3-credentials-file /etc/dkv/aws\r\n # aclfile /etc/dkv/none\r\n";
    fs.appendFileSync(ownFile("dkv.conf"), lines);
    expect(await install()).toEqual(ending(0, "Starting"));
  });

  test("needs no ZooKeeper on the machine with an existing ensemble", async () => {
    await init(...HOSTS, "--zookeeper", "zk1,zk2:2182/shop");
    machine.failing = ZOOKEEPER;
    expect((await install()).status).toBe(0);
    expect(configIn(machine.pathOf("/etc/dkv")).get("zookeeper")).toBe("zk1,zk2:2182/shop");
    expect(machine.started).toEqual(["enable --now --no-block dkv"]);
  });

  test("can be repeated after a failure, also once the node has data", async () => {
    await init(...HOSTS);
    machine.failing = "systemctl";
    expect(await install()).toEqual(ending(1, "systemctl has failed: broken"));
    machine.failing = "";
    machine.put("/var/lib/dkv/data/MEMBER");
    expect(await install()).toEqual(ending(0, "Starting"));
  });

  test("takes another host's folder only with --no-address-check", async () => {
    await init(...HOSTS);
    expect(await install(HOSTS[0])).toEqual(ending(2, "the folder is for db1.example"));
    expect((await install(HOSTS[0], "--no-address-check")).status).toBe(0);
  });

  test.each([
    ["3.8.0", true],
    ["3.9.4", false],
    ["3.10.0", false],
  ])("warns of ZooKeeper %s: %p", async (version, isOld) => {
    await init(...HOSTS);
    machine.version = version;
    const { status, text } = await install();
    expect([status, text.includes("Warning")]).toEqual([0, isOld]);
  });

  test.each<[string, () => unknown]>([
    ["only root", () => Object.assign(machine, { isRoot: () => false })],
    ["package is not installed", () => fs.rmSync(machine.pathOf(ZOOKEEPER))],
    ["has no dkv.conf", () => fs.rmSync(join(out, HOSTS[1]!, "dkv.conf"))],
    ["Bad directive", () => fs.appendFileSync(join(out, HOSTS[1]!, "dkv.conf"), "nonsense 1\n")],
    ["lacks backup.key", () => fs.rmSync(ownFile("backup.key"))],
    ["lacks myid", () => fs.rmSync(ownFile("myid"))],
    ["lacks zoo.cfg", () => fs.rmSync(ownFile("zoo.cfg"))],
    ["lacks acl", () => fs.appendFileSync(ownFile("dkv.conf"), "aclfile /etc/dkv/acl\r\n")],
    ["lacks a.pem", () => fs.appendFileSync(ownFile("zoo.cfg"), "a=/etc/dkv-zookeeper/a.pem\n")],
    ["secrets.conf is empty", () => fs.truncateSync(ownFile("secrets.conf"))],
    ["dkv.conf is empty", () => fs.truncateSync(ownFile("dkv.conf"))],
    ["secrets.conf is cut short", () => fs.truncateSync(ownFile("secrets.conf"), 100)],
    ["copy is not a file", () => fs.mkdirSync(ownFile("copy"))],
    ["other settings: /etc/dkv/secrets.conf", () => machine.put("/etc/dkv/secrets.conf")],
    ["dkv/data has the data of another", () => machine.put("/var/lib/dkv/data/MANIFEST")],
    ["version-2 has the data", () => machine.put("/var/lib/dkv-zookeeper/version-2/log.1")],
    ["ZooKeeper cannot run", () => Object.assign(machine, { failing: ZOOKEEPER })],
  ])("says '%s', and changes nothing", async (problem, prepare) => {
    await init(...HOSTS);
    prepare();
    const before = filesOf(machine.root);
    expect(await install()).toEqual(ending(2, problem));
    expect([filesOf(machine.root), machine.started]).toEqual([before, []]);
  });
});

test.each(["init", "install"])("cluster %s --help has an example", async (name) => {
  const { status, text } = await cluster(machine, name, "--help");
  expect([status, text]).toEqual([0, expect.stringMatching(/\nExamples?:\n {2}\S/)]);
});

test("LocalSystem.isOwnHost tells this machine's addresses from others", async () => {
  const answers = ["127.0.1.1", "2001:db8::3"].map((host) => new LocalSystem().isOwnHost(host));
  expect(await Promise.all(answers)).toEqual([true, false]);
});

test("LocalSystem.create keeps a file that exists", () => {
  expect(() => machine.create(ZOOKEEPER, "later")).toThrow("EEXIST");
  expect(`${machine.read(ZOOKEEPER)}`).toBe("earlier");
});

test("isCutShort finds a cut at any byte of any file, and accepts settings without the marks", async () => {
  await init(...HOSTS, ...(HAS_OPENSSL ? ["--tls"] : []));
  for (const [name, text] of Object.entries(filesOf(ownFile("")))) {
    let length = 1;
    while (length <= text.length && isCutShort(name, text.slice(0, length))) length++;
    expect([name, length]).toEqual([name, text.trimEnd().length]);
  }
  expect(isCutShort("dkv.conf", "# After a change\nport 6379\n")).toBe(false);
});

/** Runs `code` with a LocalSystem in a process that is killed when it calls `die`. */
function runUntilKilled(code: string): void {
  const source = join(import.meta.dir, "../../../src/base/process/local-system.ts");
  const script = `const system = new (require(${JSON.stringify(source)}).LocalSystem)();
    const die = () => process.kill(process.pid, "SIGKILL"); ${code}`;
  expect(Bun.spawnSync([process.execPath, "-e", script]).signalCode).toBe("SIGKILL");
}

test("init and install can be repeated after a kill, and remove its drafts", async () => {
  runUntilKilled(`system.createDirectory(${JSON.stringify(out)}, die)`);
  const [draft] = fs.readdirSync(scratch).filter((name) => name.startsWith(".out"));
  const ofRunning = `.out.dkv-draft-${process.ppid}`;
  fs.mkdirSync(join(scratch, ofRunning));
  expect((await init(...HOSTS)).status).toBe(0);
  expect(fs.readdirSync(scratch).sort()).toEqual([ofRunning, "machine", "out"]);

  machine.put(`/etc/dkv/${draft!.replace("out", "dkv.conf")}`);
  expect((await install()).status).toBe(0);
  expect(machine.list("/etc/dkv").filter((name) => name.startsWith("."))).toEqual([]);
});
