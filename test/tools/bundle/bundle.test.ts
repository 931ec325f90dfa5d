import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CorruptionError } from "../../../src/base/errors.ts";
import { createLogger } from "../../../src/base/logger.ts";
import { ALL_NAMES, lookUp } from "../../../src/config/catalogue.ts";
import { harmlessInfo } from "../../../src/tools/bundle/harmless-info.ts";
import { type ClusterProcess, DkvCluster, until } from "../../support/dkv-cluster.ts";
import { MockS3, s3Error } from "../../support/mock-s3.ts";
import { freePort } from "../../support/ports.ts";
import { whyNoZookeeper } from "../../support/zookeeper.ts";
import { cluster, FolderMachine } from "../setup/folder-machine.ts";

/** A plain word, which no filter can tell from dkv's own by its form. Every planted text has it. */
const PLANTED = "planted";
const HASH = createHash("sha256").update(`${PLANTED}user`).digest("hex");
const SECRET = new RegExp(`${PLANTED}|${HASH}`, "i");
const PASSWORD = `${PLANTED}password`;
/** The only directives whose free text is shown: support needs the names of hosts and zones. */
const NAMES =
  "availability-zone backup-s3-region bind cluster-announce-hostname cluster-announce-ip cluster-machine http-bind sentinel-master-name tls-cluster-name tls-protocols zookeeper";

let scratch: string;
let machine: FolderMachine;

beforeEach(() => {
  scratch = fs.mkdtempSync(join(tmpdir(), "dkv-bundle-"));
  machine = new FolderMachine(scratch, "db1");
});
afterEach(() => fs.rmSync(scratch, { recursive: true }));

/** Returns the exit status, and the text of each file by its name. */
async function bundle(...words: string[]) {
  const path = join(scratch, "bundle.tar.gz");
  const { status, text } = await cluster(machine, "check", "--bundle", path, ...words);
  expect(text).toContain(`Wrote ${path}`);
  expect(fs.statSync(path).mode & 0o777).toBe(0o600);
  expect(Bun.spawnSync(["tar", "-xzf", path, "-C", scratch]).exitCode).toBe(0);
  const top = join(scratch, "dkv-bundle");
  const names = [...new Bun.Glob("**").scanSync(top)];
  const files = Object.fromEntries(
    names.map((name) => [name, fs.readFileSync(join(top, name), "utf8")]),
  );
  const leaks = Object.entries(files).flatMap(([name, content]) =>
    content.split("\n").flatMap((line) => (SECRET.test(line) ? `${name}: ${line}` : [])),
  );
  return { status, files, leaks };
}

const journal = (program: string, ...messages: string[]) =>
  messages.map((message) => `2027-01-02T03:04:05+0000 db1 ${program}[7]: ${message}\n`).join("");

describe("cluster check --local --bundle", () => {
  test.each([
    ["a word", PLANTED, NAMES],
    ["a URL with a password", `https://user:${PLANTED}@example.com/a`, ""],
    ["a URL with a signature", `https://example.com/a?signature=${PLANTED}`, ""],
    ["a password before a host", `user:${PLANTED}@zk1:2181`, ""],
    ["a comment", `1 # ${PLANTED}`, ""],
  ])("has the value of no directive that is %s, but for names", async (_, value, shown) => {
    machine.put("/etc/dkv/dkv.conf", ALL_NAMES.map((name) => `${name} ${value}\n`).join(""));
    const { leaks, files } = await bundle("--local");
    expect(
      leaks
        .map((line) => line.split(" ")[2])
        .sort()
        .join(" "),
    ).toBe(shown);
    expect(files["machine/dkv.conf"]!.split("\n").length).toBe(ALL_NAMES.length + 1);
  });

  test("has the settings without comments, users, renamed commands and mistyped lines", async () => {
    const secrets = ALL_NAMES.filter((name) => lookUp(name)!.isSecret);
    machine.put("/etc/dkv/secrets.conf", secrets.map((name) => `${name} /${PLANTED}\n`).join(""));
    const lines = `# ${PLANTED}\nmaxmemory 1gb\ninclude secrets.conf\nbackup-to s3://bucket/dkv\ndir /srv/dkv
      user app on >${PLANTED} #${HASH} ~${PLANTED}:*\nrename-command CONFIG ${PLANTED}\nrequirpass ${PLANTED}\n${PLANTED}\n`;
    machine.put("/etc/dkv/dkv.conf", lines);
    machine.put("/etc/dkv/backup.key", PLANTED);
    const zooCfg = `# ${PLANTED}\nserver.1=db1:2888:3888\nsyncLimit=4 # ${PLANTED}\nssl.keyStore.password=${PLANTED}
      DigestAuthenticationProvider.superDigest=super:${PLANTED}\n${PLANTED}\ntickTime=${PLANTED} x\n`;
    machine.put("/etc/dkv-zookeeper/zoo.cfg", zooCfg);
    machine.put("/var/lib/dkv-zookeeper/myid", PLANTED);
    const { status, leaks, files } = await bundle("--local");
    expect([status, leaks]).toEqual([1, []]);
    for (const line of [
      "dkv.conf:2: maxmemory 1gb",
      "s3://bucket/dkv",
      "dir /srv/dkv",
      "requirepass (left out)",
    ])
      expect(files["machine/dkv.conf"]).toContain(line);
    expect(files["machine/zoo.cfg"]).toContain("2: server.1=db1:2888:3888");
    expect(files["machine/findings.json"]).toContain('"settings-refused"');
  });

  test("has the logs without keys, values and the texts of errors", async () => {
    const file = machine.pathOf("/var/lib/dkv/log");
    machine.put("/etc/dkv/dkv.conf", "logfile log\n");
    const logger = createLogger({ level: "notice", file }).child("server");
    const error = new TypeError(`${PLANTED} is no number\n    at ${PLANTED} (/a.ts:1:2)`);
    logger.error({ error, work: "get", key: PLANTED, database: 3 }, "internal error");
    logger.error(
      { error: new CorruptionError("bad checksum", { path: "/a/1.sst" }) },
      "cannot start",
    );
    logger.warn({ examples: [PLANTED], clientName: PLANTED, inner: { key: PLANTED } }, "left out");
    logger.warn({ reason: `refused: ${PLANTED}` }, `the stream "${PLANTED}" is empty`);
    logger.warn({}, `the backup has failed: ${PLANTED} (ENOSPC)`);
    const records = fs.readFileSync(file, "utf8").trimEnd().split("\n");
    const others = [
      `dkv: unknown: ${PLANTED}`,
      `>>> '${PLANTED}'`,
      PLANTED,
      `{"level":"${PLANTED}`,
    ];
    const ended = journal(
      "systemd",
      "dkv.service: Main process exited, code=killed, status=9/KILL",
    );
    machine.units.set("dkv", `Environment=AWS_SECRET_ACCESS_KEY=${PLANTED}`);
    machine.journals.set("dkv", `${journal("dkv", ...records, ...others)}    ${PLANTED}\n${ended}`);
    const zookeeper = journal(
      "zookeeper",
      "[QuorumPeer[myid=1](plain=[0:0:0:0:0:0:0:0]:2181)] INFO org.apache.zookeeper.server.quorum.QuorumPeer - Peer state changed: following - broadcast",
      `[main] INFO org.apache.zookeeper.server.ZooKeeperServer - Server environment:a=${PLANTED}`,
      `Picked up JAVA_TOOL_OPTIONS: -Dpassword=${PLANTED}`,
      `java.lang.NumberFormatException: For input string: "${PLANTED}"`,
    );
    machine.journals.set("dkv-zookeeper", zookeeper);
    const { leaks, files } = await bundle("--local");
    expect(leaks).toEqual([]);
    for (const part of [
      '"work":"get"',
      '"database":3',
      "bundle.test.ts:",
      "bad checksum",
      "has failed: … (ENOSPC)",
    ])
      for (const name of ["dkv.log", "dkv.journal"])
        expect(files[`machine/${name}`]).toContain(part);
    expect(files["machine/dkv.journal"]).toContain("status=9/KILL");
    expect(files["machine/dkv-zookeeper.journal"]).toMatch(
      /NumberFormatException\n[\s\S]*following - broadcast/,
    );
  });

  test("has only the end of a long log", async () => {
    machine.put("/etc/dkv/dkv.conf", "logfile log\n");
    const line = (number: number) =>
      `{"level":"info","number":${number},"msg":"${"a".repeat(1000)}"}\n`;
    machine.put("/var/lib/dkv/log", Array.from({ length: 5000 }, (_, at) => line(at)).join(""));
    const log = (await bundle("--local")).files["machine/dkv.log"]!;
    expect([log.length <= 2 ** 21, log.includes(line(4999))]).toEqual([true, true]);
  });

  test("keeps a file that exists", async () => {
    const path = join(scratch, "earlier");
    fs.writeFileSync(path, "earlier");
    const result = await cluster(machine, "check", "--local", "--bundle", path);
    expect(result).toEqual({ status: 2, text: expect.stringContaining("name a new file") });
    expect(fs.readFileSync(path, "utf8")).toBe("earlier");
  });
});

test("harmlessInfo keeps figures and names, and cuts the texts of errors", () => {
  const kept =
    "# Server\nused_memory_human:1.5M\nrun_id:3f9a\nslave0:ip=db1.example,port=1,state=online";
  const text = `${kept}\r\nreplicaof_error:key "${PLANTED}": too long\r\nerrorstat_${PLANTED}:count=1`;
  expect(harmlessInfo(text)).toBe(`${kept}\nreplicaof_error:key …`);
});

test("cluster check --bundle says so when no node answers", async () => {
  const port = freePort();
  const { status, files } = await bundle("-p", `${port}`);
  expect([status, files["README"]]).toEqual([
    2,
    expect.stringContaining(`nodes/127.0.0.1_${port}/info: `),
  ]);
});

if (whyNoZookeeper() !== "") console.warn(`skipped: the bundle of a cluster: ${whyNoZookeeper()}`);

describe.skipIf(whyNoZookeeper() !== "")("cluster check --bundle", () => {
  const secrets = fs.mkdtempSync(join(tmpdir(), "dkv-secrets-"));
  let s3: MockS3;
  let nodes: DkvCluster;

  beforeAll(async () => {
    s3 = await MockS3.start();
    s3.otherwise = s3Error(403, "InvalidAccessKeyId", `${PLANTED}id is not known`);
    fs.writeFileSync(join(secrets, "key"), PLANTED.repeat(8));
    fs.writeFileSync(
      join(secrets, "aws"),
      `AWS_ACCESS_KEY_ID=${PLANTED}id\nAWS_SECRET_ACCESS_KEY=${PLANTED}\n`,
    );
    const planted = ALL_NAMES.filter(
      (name) => lookUp(name)!.isSecret && !name.startsWith("requirepass"),
    );
    const flags = [
      ...planted.flatMap((name) => [`--${name}`, `${PLANTED}:${PLANTED.repeat(3)}`]),
      ...[
        "--backup-to",
        "s3://bucket/dkv",
        "--backup-s3-endpoint",
        s3.endpoint,
        "--loglevel",
        "debug",
      ],
      ...[
        "--backup-key-file",
        join(secrets, "key"),
        "--backup-s3-credentials-file",
        join(secrets, "aws"),
      ],
      ...["--cluster-mode", "plain", "--slowlog-log-slower-than", "0"],
    ];
    nodes = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2, flags });
  });
  afterAll(async () => {
    s3.stop();
    await nodes?.stop();
    fs.rmSync(secrets, { recursive: true });
  });

  async function plant(node: ClusterProcess): Promise<void> {
    await until(
      "a write succeeds",
      async () => (await node.ask("SET", `${PLANTED}key`, `${PLANTED}value`)) === "OK",
    );
    const replies = await node.pipeline([
      ["CLIENT", "SETNAME", `${PLANTED}client`],
      [
        "EVAL",
        `redis.log(redis.LOG_WARNING, "${PLANTED}") return redis.error_reply("${PLANTED.toUpperCase()} x")`,
        "0",
      ],
      ["FT.CREATE", `${PLANTED}index`, "PREFIX", "1", PLANTED, "SCHEMA", PLANTED, "TEXT"],
      [PLANTED, PLANTED],
      ["ACL", "SETUSER", "app", "on", `>${PLANTED}user`, `~${PLANTED}*`],
      ["CONFIG", "SET", "requirepass", PASSWORD],
    ]);
    expect(replies.slice(-2)).toEqual(["OK", "OK"]);
  }

  test("has each node that answers, names the one that is down, and has nothing that was planted", async () => {
    const [first, second, third] = nodes.nodes as [ClusterProcess, ClusterProcess, ClusterProcess];
    await plant(first);
    await second.stop();
    second.launch(["--requirepass", PASSWORD, "--requirepass-also", `${PLANTED}other`]);
    await until("the second node is back", async () => {
      const [, info] = await second.pipeline([
        ["AUTH", PASSWORD],
        ["CLUSTER", "SHOW", "INFO"],
      ]);
      return `${info}`.includes("cluster_state:ok");
    });
    await third.kill();
    await until("the backup has failed", async () =>
      nodes.nodes.some(({ output }) => output.includes("InvalidAccessKeyId")),
    );
    const log = nodes.nodes.map(({ output }) => output).join("");
    expect(log).toMatch(SECRET);
    machine.put("/etc/dkv/dkv.conf", "logfile log\n");
    machine.put("/var/lib/dkv/log", log);

    const { status, files, leaks } = await bundle("-p", `${first.port}`, "-a", PASSWORD);
    expect([status, leaks]).toEqual([1, []]);
    for (const { port } of [first, second]) {
      expect(files[`nodes/127.0.0.1_${port}/info`]).toMatch(
        /\ndkv_version:\d+\.\d+[\s\S]*\ncluster_role:\w+\n/,
      );
      expect(files[`nodes/127.0.0.1_${port}/settings`]).toContain(`port ${port}\nbind`);
    }
    expect(files["README"]).toContain(`nodes/127.0.0.1_${third.port}/info: `);
    expect(files["findings.json"]).toContain(`127.0.0.1:${third.port}`);
    expect(files["cluster/nodes"]).toContain(`:${third.port}@`);
    expect(JSON.parse(files["cluster/places.json"]!).nodes).toHaveLength(3);
    expect(files["machine/dkv.log"]).toContain('"msg":"a script logs"');
  });
});
