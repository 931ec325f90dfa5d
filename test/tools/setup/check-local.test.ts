import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { createPrivateKey, randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  encodeRepositoryDocument,
  newRepositoryDocument,
} from "../../../src/backup/repository/keys.ts";
import { LocalSystem } from "../../../src/base/process/local-system.ts";
import { readProperties } from "../../../src/tools/setup/java-properties.ts";
import { targetOf } from "../../../src/tools/setup/machine-files.ts";
import {
  MACHINE_FINDINGS,
  type MachineFinding,
  type MachineFindingName,
} from "../../../src/tools/setup/machine-findings.ts";
import { whyNotIsolated } from "../../chaos/isolation.ts";
import { removeCertificates, TestAuthority, testCertificates } from "../../support/certificates.ts";
import { DKV } from "../../support/dkv-program.ts";
import { MockS3, s3Error } from "../../support/mock-s3.ts";
import { freePort } from "../../support/ports.ts";
import { runProgram } from "../../support/tool.ts";
import { cluster, FolderMachine, IS_ROOT, ZOOKEEPER } from "./folder-machine.ts";

const HOSTS = ["192.0.2.1", "192.0.2.2", "192.0.2.3"];
const MOUNT = "/var/backups/dkv";
const MOUNTS = "/proc/self/mountinfo";
const SANDBOX =
  "ProtectSystem=strict\nProtectHome=yes\nStateDirectory=dkv\nReadWritePaths=-/var/backups\n";
const { expired, foreign, server } = testCertificates();
const DAY_MS = 86_400_000;
/** A CA with a fifth of its lifetime left. */
const aging = new TestAuthority("aging", {
  startMs: Date.now() - 8 * DAY_MS,
  endMs: Date.now() + 2 * DAY_MS,
}).cert;
const HAS_OPENSSL = Bun.which("openssl") !== null;
if (!HAS_OPENSSL) console.warn("skipped: cluster check --local: no openssl on the PATH");

const made = fs.mkdtempSync(join(tmpdir(), "dkv-made-"));
let s3: MockS3;
let scratch: string;
let folder: string;
let machine: FolderMachine;
/** True: causes change the installed files, and not the folder. */
let isInstalled: boolean;

beforeAll(async () => {
  s3 = await MockS3.start();
  s3.otherwise = s3Error(403, "AccessDenied");
  const flags = ["--tls", "--backup-to", `${MOUNT}/main`, "--out", join(made, "out")];
  await cluster(new LocalSystem(), "init", ...HOSTS, ...flags);
});
afterAll(() => {
  s3.stop();
  removeCertificates();
  fs.rmSync(made, { recursive: true });
});
beforeEach(() => {
  scratch = fs.mkdtempSync(join(tmpdir(), "dkv-local-"));
  folder = join(scratch, "folder");
  if (HAS_OPENSSL) fs.cpSync(join(made, "out", HOSTS[1]!), folder, { recursive: true });
  machine = new FolderMachine(scratch, HOSTS[1]!);
  machine.makeForService(MOUNT);
  machine.put(MOUNTS, `1 0 8:1 / / rw\n2 1 0:5 / ${machine.pathOf(MOUNT)} rw\n`);
  machine.units.set("dkv", SANDBOX);
  isInstalled = false;
});
afterEach(() => fs.rmSync(scratch, { recursive: true }));

/** Makes a cause, and returns its remedy. */
type Cause = () => () => unknown;

const pathOf = (name: string) =>
  name.startsWith("/")
    ? machine.pathOf(name)
    : isInstalled
      ? machine.pathOf(targetOf(name))
      : join(folder, name);

function edit(name: string, change: (text: string) => string | Buffer): Cause {
  return () => {
    const before = fs.readFileSync(pathOf(name));
    fs.writeFileSync(pathOf(name), change(`${before}`));
    return () => fs.writeFileSync(pathOf(name), before);
  };
}
const add = (name: string, lines: string) => edit(name, (text) => `${text}${lines}\n`);
const swap = (name: string, from: string | RegExp, to: string) =>
  edit(name, (text) => text.replace(from, to));
const write = (name: string, content: string | Buffer) => edit(name, () => content);

function put(path: string, content: string | Buffer): Cause {
  return () => {
    machine.put(path, content);
    return () => fs.rmSync(machine.pathOf(path));
  };
}

function chmod(name: string, mode: number): Cause {
  return () => {
    const before = fs.statSync(pathOf(name)).mode;
    fs.chmodSync(pathOf(name), mode);
    return () => fs.chmodSync(pathOf(name), before);
  };
}

function set(fields: Partial<FolderMachine>): Cause {
  return () => {
    const before = Object.keys(fields).map((key) => [key, machine[key as keyof FolderMachine]]);
    Object.assign(machine, fields);
    return () => Object.assign(machine, Object.fromEntries(before));
  };
}

const listen = (port: number, ...words: string[]) => set({ listeners: new Map([[port, words]]) });

function all(...causes: Cause[]): Cause {
  return () => {
    const remedies = causes.map((cause) => cause()).reverse();
    return () => remedies.map((remedy) => remedy());
  };
}

const moveMount: Cause = () => {
  fs.renameSync(pathOf(MOUNT), pathOf(`${MOUNT}.away`));
  return () => fs.renameSync(pathOf(`${MOUNT}.away`), pathOf(MOUNT));
};
const toS3 =
  (lines: string): Cause =>
  () =>
    add("dkv.conf", `backup-to s3://bucket/dkv\nbackup-s3-endpoint ${s3.endpoint}\n${lines}`)();
const S3_KEYS = "AWS_ACCESS_KEY_ID=made-up AWS_SECRET_ACCESS_KEY=made-up";
const repositoryOf = (secret: string | undefined) =>
  encodeRepositoryDocument(newRepositoryDocument(secret, randomBytes));
const repository = (content: string | Buffer) => put(`${MOUNT}/main/REPOSITORY`, content);
const oldKey = createPrivateKey(server.key).export({ type: "sec1", format: "pem" });

/** In `says`, `file:<setting>` stands for the last line of that setting, and `file:<end>` for the last of all. */
type Row = readonly [says: RegExp, cause: Cause, only?: "folder" | "installed"];

const CAUSES: Record<MachineFindingName, readonly Row[]> = {
  "folder-incomplete": [[/secrets.conf is empty/, write("secrets.conf", ""), "folder"]],
  "settings-refused": [
    [/dkv.conf:<end>: write-quorum 4 is more than/, add("dkv.conf", "write-quorum 4")],
    [/secrets.conf:<end>: 'port .*wrong number/, add("secrets.conf", "port 1 # one")],
    [/zookeeper is set, but cluster-enabled/, swap("dkv.conf", "cluster-enabled yes", "")],
    [/needs a secret/, swap("secrets.conf", /^cluster-secret .*/m, "")],
    [/DKV_ACLFILE is empty/, set({ units: new Map([["dkv", "Environment=DKV_ACLFILE="]]) })],
    [/dkv.conf:<end>: replicaof is for/, add("dkv.conf", "replicaof 192.0.2.9 6379")],
    [/dkv.conf:<end>: ZooKeeper: expected/, add("dkv.conf", "zookeeper zk:port")],
    [/dkv.conf:<end>: .*user declaration/, add("dkv.conf", "user app on +nonsense")],
    [/dkv.conf:<end>: .*No such command/, add("dkv.conf", "rename-command NONSENSE x")],
    [/dkv.conf:\d+.* is inside the data/, add("dkv.conf", "backup-to data/backup")],
    [/dkv.conf.*no keys for s3/, toS3("")],
    [/needs a secret/, swap("secrets.conf", /^cluster-secret.*/m, "")],
  ],
  "tls-files-refused": [
    [
      /dkv.conf:<tls-key-file>, .*dkv.conf:<tls-cert-file>: .* is not the key/,
      write("node.key", server.key),
    ],
    [
      /dkv.conf:<tls-cert-file>: .* expired on/,
      all(write("node.key", expired.key), write("node.pem", expired.cert)),
    ],
    [/zookeeper-tls-key-file/, add("dkv.conf", "zookeeper-tls-cert-file /etc/dkv/node.pem")],
    [
      /dkv.conf:<end>: cannot read .*var\/lib\/dkv\/data\/node.pem/,
      add("dkv.conf", "tls-cert-file node.pem"),
    ],
    [/zoo.cfg:\d+: .* expired on/, write("zookeeper.pem", expired.key + expired.cert)],
    [/zoo.cfg:\d+: .* is not the key/, write("zookeeper.pem", server.key + foreign.cert)],
    [/zoo.cfg:\d+: .*openssl pkcs8/, write("zookeeper.pem", oldKey + server.cert)],
  ],
  "certificate-expiring": [
    [/dkv.conf:<tls-ca-cert-file>: .* expires in/, add("ca.pem", aging)],
    [/zoo.cfg:\d+: .* expires in/, add("zookeeper-ca.pem", aging)],
  ],
  "certificate-untrusted": [
    [
      /dkv.conf:<tls-cert-file>: no CA in/,
      all(write("node.key", foreign.key), write("node.pem", foreign.cert)),
    ],
    [/zoo.cfg:\d+: no CA in/, write("zookeeper.pem", foreign.key + foreign.cert)],
  ],
  "backup-key-refused": [
    [/dkv.conf:<backup-key-file>: .* at least 32/, write("backup.key", "too short\n")],
    [/dkv.conf:<backup-key-file>: .* does not fit/, repository(repositoryOf("k".repeat(32)))],
    [/dkv.conf:<backup-key-file>: .* is not encrypted/, repository(repositoryOf(undefined))],
  ],
  "zookeeper-settings-refused": [
    [
      /zoo.cfg:<syncLimit>: .*takes the comment/,
      swap("zoo.cfg", "syncLimit=4", "syncLimit=8 # slow"),
    ],
    [/zoo.cfg:<tickTime>: tickTime is '500ms'/, swap("zoo.cfg", "tickTime=500", "tickTime=500ms")],
    [/zoo.cfg:<tickTime>: tickTime is '0'/, swap("zoo.cfg", "tickTime=500", "tickTime=0")],
    [/enableServer is 'FALSE'/, swap("zoo.cfg", "enableServer=false", "enableServer=FALSE")],
    [/sslQuorum is 'yes'/, swap("zoo.cfg", "sslQuorum=true", "sslQuorum=yes")],
    [/zoo.cfg:1: a byte order mark/, edit("zoo.cfg", (text) => `\ufeffmaxClientCnxns=9\n${text}`)],
    [/UTF-16/, edit("zoo.cfg", (text) => Buffer.from(`\ufeff${text}`, "utf16le"))],
    [/CR alone/, swap("zoo.cfg", /\n/g, "\r")],
    [/no-break space/, swap("zoo.cfg", "tickTime=", "tickTime\u00a0=")],
    [/Java refuses/, add("zoo.cfg", "other=C:\\users")],
    [/zoo.cfg:<dataDir>: the service's script/, swap("zoo.cfg", "dataDir=", "dataDir: ")],
    [/initLimit is missing/, swap("zoo.cfg", "initLimit", "initlimit")],
    [/zoo.cfg:<server.1>: .* names no server/, swap("zoo.cfg", ":2888:3888", ":2888")],
    [/zoo.cfg:<server.1>: line \d has the same/, swap("zoo.cfg", "server.3", "server.1")],
    [/zoo.cfg:<maxSessionTimeout>: sessions would last/, swap("zoo.cfg", "=40000", "=40")],
    [/expects secureClientPort=2181/, swap("zoo.cfg", "secureClientPort", "clientPort")],
  ],
  "zookeeper-id-wrong": [
    [/myid:1: .* has no server.4/, write("myid", "4\n")],
    [/myid:1 says 1, but .*zoo.cfg:<server.2>/, write("myid", "1\n")],
    [/myid:1: ZooKeeper takes no space/, write("myid", "2 \n")],
    [/myid:1: ZooKeeper takes no space/, write("myid", "\ufeff2\n")],
    [/zoo.cfg:<dataDir>: there is no .*other\/myid/, swap("zoo.cfg", /^dataDir.*/m, "$&/other")],
  ],
  "zookeeper-too-small": [[/with 2 server lines/, swap("zoo.cfg", "server.3", "#")]],
  "zookeeper-cannot-run": [[/broken/, set({ failing: ZOOKEEPER })]],
  "zookeeper-outdated": [[/3.8.0/, set({ version: "3.8.0" })]],
  "port-unusable": [
    [
      /dkv.conf:<tls-port>: tls-port: redis-server \(process 77\) has port 6379/,
      listen(6379, "/usr/bin/redis-server *:6379"),
    ],
    [
      /zoo.cfg:<server.2>: server.2: java .* 3888/,
      listen(3888, "java", "/etc/zookeeper/conf/zoo.cfg"),
    ],
    [/peer-port: port 8080 is also http-port/, add("dkv.conf", "peer-port 8080")],
    [/admin.serverPort: port 8080 is also/, swap("zoo.cfg", "admin.enableServer", "#")],
    [/cannot listen on port 8080 of 192.0.2.9/, add("dkv.conf", "http-bind 192.0.2.9")],
  ],
  "file-unreadable": [
    [
      /dkv.conf:<tls-key-file>: tls-key-file .* cannot be read by the user dkv/,
      chmod("node.key", IS_ROOT ? 0o600 : 0),
      "installed",
    ],
    [
      /zookeeper.pem cannot be read by the user dkv-zookeeper/,
      chmod("zookeeper.pem", IS_ROOT ? 0o600 : 0),
      "installed",
    ],
    [/ProtectHome/, all(put("/run/user/1/acl", ""), add("dkv.conf", "aclfile /run/user/1/acl"))],
    [/has not answered/, all(set({ hanging: "/mnt" }), add("dkv.conf", "aclfile /mnt/users"))],
  ],
  "secret-exposed": [[/secrets.conf has a secret/, chmod("secrets.conf", 0o644), "installed"]],
  "redis-files-unread": [
    [/has not read .*dump.rdb/, put("/var/lib/dkv/data/dump.rdb", "REDIS0009")],
  ],
  "directory-unusable": [
    [
      /dkv.conf:<end>: dir .*unmounted is missing/,
      all(
        add("dkv.conf", "dir /var/lib/dkv/unmounted"),
        set({ units: new Map([["dkv", "UnitFileState=enabled"]]) }),
      ),
    ],
    [/dkv.conf:<dir>: .* cannot write in/, chmod("/var/lib/dkv", 0o555)],
    [/zoo.cfg:<dataDir>: .* cannot write in/, chmod("/var/lib/dkv-zookeeper", 0o555)],
    [
      /dkv.conf:<end>: dir \/srv\/dkv is read-only for the service/,
      add("dkv.conf", "dir /srv/dkv"),
    ],
    [
      /dkv.conf:<end>: logfile \/var\/log\/dkv is missing/,
      add("dkv.conf", "logfile /var/log/dkv/log"),
    ],
    [/dkv.conf:<dir>: .* has not answered/, set({ hanging: "/var/lib/dkv/data" })],
  ],
  "little-disk-space": [[/writes need/, add("dkv.conf", "min-free-disk 1000000gb")]],
  "backup-directory-unusable": [
    [/dkv.conf:<backup-to>: the service finds no directory/, moveMount],
    [/dkv.conf:<backup-to>: .* cannot write in/, chmod(MOUNT, 0o555)],
  ],
  "backup-not-mounted": [[/dkv.conf:<backup-to>: .* own disk/, write(MOUNTS, "1 0 8:1 / / rw\n")]],
  "backup-unreadable": [
    [/dkv.conf:<backup-to>: .* has not answered/, set({ hanging: MOUNT })],
    [/REPOSITORY is changed/, repository("{")],
    [/AccessDenied/, all(set({ units: new Map([["dkv", `Environment=${S3_KEYS}`]]) }), toS3(""))],
  ],
  "setting-ignored": [[/without effect in dkv: hz/, add("dkv.conf", "hz 50")]],
};

const ROWS = Object.entries(CAUSES).flatMap(([name, rows]) =>
  rows.map((row) => [name as MachineFindingName, row[0], row[1], row[2]] as const),
);

function withLines({ source }: RegExp) {
  const numbered = source.replace(/(\w+\.\w+):<([\w.-]+)>/g, (_, name: string, setting: string) => {
    const lines = fs.readFileSync(pathOf(name), "utf8").trimEnd().split("\n");
    const at = lines.findLastIndex(
      (line) => setting === "end" || line.split(/[ =:]/)[0] === setting,
    );
    return `${name}:${at + 1}`;
  });
  return expect.stringMatching(new RegExp(numbered));
}

async function check(...words: string[]) {
  const { status, text } = await cluster(machine, "check", "--json", "--local", ...words);
  const verdict = JSON.parse(text) as { isPassed: boolean; findings: MachineFinding[] };
  expect(verdict.isPassed).toBe(status === 0);
  return { status, findings: verdict.findings };
}

const install = () => cluster(machine, "install", folder);
const PASSED = { status: 0, findings: [] };

function copyFolder(): void {
  for (const name of machine.list(folder))
    machine.create(targetOf(name), machine.read(join(folder, name)), "group");
  isInstalled = true;
}

async function installWhole(): Promise<void> {
  expect(await install()).toEqual({ status: 0, text: expect.not.stringContaining("Warning") });
  isInstalled = true;
}

describe.skipIf(!HAS_OPENSSL)("cluster check --local", () => {
  test.each(ROWS.filter((row) => row[3] !== "folder"))(
    "finds %s: %p, until it is mended",
    async (name, says, cause) => {
      copyFolder();
      const mend = cause();
      const { status, findings } = await check();
      expect(findings).toContainEqual(expect.objectContaining({ name, title: withLines(says) }));
      expect(findings.filter((each) => each.name !== name && !name.startsWith("settings"))).toEqual(
        [],
      );
      expect(status).toBe(MACHINE_FINDINGS[name] === "notice" ? 0 : 1);
      mend();
      expect(await check()).toEqual(PASSED);
    },
  );

  test("prints the verdict, and each finding with its weight, name and remedy", async () => {
    add("dkv.conf", "write-quorum 4")();
    expect(await cluster(machine, "check", "--local", folder)).toEqual({
      status: 1,
      text: expect.stringMatching(
        /^check failed: .*\ncritical settings-refused: \S+dkv.conf:\d+: .*\n {2}\w.*\n$/,
      ),
    });
    expect((await check(folder)).findings[0]!.subjects).toEqual([
      withLines(/folder\/dkv.conf:<end>$/),
    ]);
  });

  test.skipIf(!IS_ROOT)("finds a file that root has left among the data", async () => {
    await installWhole();
    machine.makeForService("/var/lib/dkv/data/wal");
    fs.writeFileSync(pathOf("/var/lib/dkv/data/wal/1.log"), "");
    expect((await check()).findings).toMatchObject([
      { advice: "Run: chown -R dkv: /var/lib/dkv/data" },
    ]);
  });

  test.each([
    ["no dkv.conf", []],
    ["cannot be used with", [".", "--wait", "1s"]],
  ])("ends with 2, and says '%s'", async (problem, words) => {
    const result = await cluster(machine, "check", "--local", ...words);
    expect(result).toEqual({ status: 2, text: expect.stringContaining(problem) });
  });
});

describe.skipIf(!HAS_OPENSSL)("cluster install", () => {
  test.each(
    ROWS.filter(([name, says, , only]) => only !== "installed" && says === CAUSES[name][0]![0]),
  )("refuses %s if it is critical, or else warns: %p", async (name, says, cause) => {
    const mend = cause();
    const isCritical = MACHINE_FINDINGS[name] === "critical";
    expect(await install()).toEqual({ status: isCritical ? 2 : 0, text: withLines(says) });
    if (!isCritical) return;
    const installed = ["/etc/dkv", "/etc/dkv-zookeeper"].flatMap((each) => machine.list(each));
    expect([installed, machine.started]).toEqual([[], []]);
    mend();
    await installWhole();
  });

  test.each<[string, Cause]>([
    [
      "CRLF",
      all(
        ...["dkv.conf", "zoo.cfg", "myid", "backup.key"].map((name) => swap(name, /\n/g, "\r\n")),
      ),
    ],
    [
      "a byte order mark before a comment",
      all(swap("zoo.cfg", /^/, "\ufeff"), swap("dkv.conf", /^/, "\ufeff")),
    ],
    ["spaces around =", swap("zoo.cfg", /=(.*)/g, " = $1 ")],
    ["an include by its installed path", swap("dkv.conf", "secrets.conf", "/etc/dkv/secrets.conf")],
    ["an include by a pattern", swap("dkv.conf", "secrets.conf", "/etc/dkv/s*.conf")],
    ["a port of its own running dkv", listen(6379, "/usr/bin/dkv", "/etc/dkv/dkv.conf")],
    ["a port of its own running ZooKeeper", listen(2181, "java", "/etc/dkv-zookeeper/zoo.cfg")],
    [
      "a repository that its key opens",
      () => repository(repositoryOf(fs.readFileSync(pathOf("backup.key"), "utf8").trim()))(),
    ],
  ])("accepts %s", async (_, cause) => {
    cause();
    await installWhole();
    expect(await check()).toEqual(PASSED);
  });
});

test("readProperties reads separators, escapes and continued lines as Java does", () => {
  const text = "# a\\\n a = 1 \r\n! b\nb:2\nc 3\nd=4,\\\n   5\ne\\ f=\\u0041\\\\\ng";
  expect(
    readProperties(Buffer.from(text)).map(({ line, key, value }) => [line, key, value]),
  ).toEqual([
    [2, "a", "1"],
    [4, "b", "2"],
    [5, "c", "3"],
    [6, "d", "4,5"],
    [8, "e f", "A\\"],
    [9, "g", ""],
  ]);
});

describe("cluster check --local, on this machine", () => {
  function writeFolder(lines: string): void {
    fs.rmSync(folder, { recursive: true, force: true });
    fs.mkdirSync(folder);
    fs.writeFileSync(join(folder, "dkv.conf"), `bind 127.0.0.1\ndir ${scratch}/data\n${lines}\n`);
  }

  test("names the process that has the port", async () => {
    const port = freePort();
    writeFolder(`port ${port}`);
    const ask = async () => (await cluster(new LocalSystem(), "check", "--local", folder)).text;
    const listener = Bun.listen({ hostname: "127.0.0.1", port, socket: { data: () => undefined } });
    const taken = await ask().finally(() => listener.stop(true));
    expect(taken).toContain(`(process ${process.pid}) has port ${port}`);
    expect(await ask()).not.toContain("port-unusable");
  });

  const whyNoMount = whyNotIsolated() || (fs.existsSync("/dev/fuse") ? "" : "no /dev/fuse");
  if (whyNoMount !== "") console.warn(`skipped: a mount that hangs: ${whyNoMount}`);

  test.skipIf(whyNoMount !== "")("ends although the backup's mount hangs", async () => {
    const mount = join(scratch, "mount");
    fs.mkdirSync(mount);
    writeFolder(`port 0\nbackup-to ${mount}/main`);
    // No server ever answers for this FUSE mount.
    const script = `exec 7<>/dev/fuse
      mount -i -n -c -t fuse -o fd=7,rootmode=40000,user_id=0,group_id=0,allow_other none "$0" && "$@" 7>&-`;
    const words = [
      "unshare",
      "--mount",
      "sh",
      "-c",
      script,
      mount,
      ...DKV,
      "cluster",
      "check",
      "--local",
      folder,
    ];
    const { status, stdout } = await runProgram(words);
    expect([status, stdout]).toEqual([
      1,
      expect.stringMatching(/backup-unreadable: .* has not answered/),
    ]);
  });
});
