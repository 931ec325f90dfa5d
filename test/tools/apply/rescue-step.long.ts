/** `cluster rescue-step` on a machine in a folder, with the real backup of another server in S3 and in a directory. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import { join } from "node:path";
import { runRescueStep } from "../../../src/app/machine/rescue-step.ts";
import { SystemClock } from "../../../src/base/clock.ts";
import { DiskFileSystem } from "../../../src/base/disk/file-system.ts";
import { CLUSTER_PATH } from "../../../src/cluster/coordination/paths.ts";
import { loginsOf } from "../../../src/cluster/coordination/zookeeper-access.ts";
import { encodeMemberState } from "../../../src/cluster/start/member-file.ts";
import { MachineFolder } from "../../../src/tools/apply/folder/cluster-folder.ts";
import { ShellRescue } from "../../../src/tools/apply/machine/machine-rescue.ts";
import { connect, connected } from "../../cluster/coordination/zookeeper-harness.ts";
import { ExportScene, run } from "../../migration/export/export-support.ts";
import { MockS3 } from "../../support/mock-s3.ts";
import { S3_BUCKET, S3Server, whyNoMoto } from "../../support/s3-server.ts";
import { whyNoZookeeper, Zookeeper } from "../../support/zookeeper.ts";
import { FolderMachine } from "../setup/folder-machine.ts";

const KEY = "5".repeat(64);
const NEWEST = { options: [], zone: "UTC" };
const scene = new ExportScene();
const base64 = (content: string | Buffer) => Buffer.from(content).toString("base64");

beforeAll(() => fs.writeFileSync(scene.path("key"), KEY));
afterAll(() => scene.stop());

async function backUp(name: string, ...flags: string[]): Promise<void> {
  const server = await scene.dkv(name, "--backup-key-file", scene.path("key"), ...flags);
  expect(await run(server.port, "SET a 1", "SET b 2", "SAVE")).toEqual(["OK", "OK", "OK"]);
  await server.kill();
}

function machineWith(settings: string, key: string, secondKey?: string) {
  const root = fs.mkdtempSync(scene.path("machine-"));
  // The step would keep another user for the rest of this process.
  const system = Object.assign(new FolderMachine(root, "db1"), { userIdOf: () => undefined });
  const conf = `dir /var/lib/dkv/data\nbackup-key-file /etc/dkv/backup.key\n${settings}\n`;
  const files = new Map(
    Object.entries({ "dkv.conf": Buffer.from(conf), "backup.key": Buffer.from(key) }),
  );
  if (secondKey !== undefined) files.set("backup.key.also", Buffer.from(secondKey));
  const notes: string[] = [];
  const environment = {
    ...{ system, clock: new SystemClock(), fileSystem: new DiskFileSystem(), command: "dkv" },
    stderr: { write: (text: string | Uint8Array) => notes.push(`${text}`) },
  };
  const rescue = new ShellRescue(new MachineFolder("db1", root, files), {
    async step(input) {
      const scratch = fs.mkdtempSync(join(root, "scratch-"));
      return `${JSON.stringify(await runRescueStep(JSON.parse(`${input}`), scratch, environment))}\n`;
    },
    run: () => Promise.reject(new Error("no test recovers")),
  });
  return { rescue, notes, system, data: system.pathOf("/var/lib/dkv/data") };
}

test("a set is fetched beside the data or within a linked directory, and enters it also after a kill", async () => {
  for (const isLinked of [false, true]) {
    const { rescue, notes, system, data } = machineWith("backup-to /var/backups/main", KEY);
    const repository = system.pathOf("/var/backups/main");
    fs.mkdirSync(repository, { recursive: true });
    await backUp(`source-${isLinked}`, "--backup-to", repository);
    if (isLinked) fs.symlinkSync(fs.mkdtempSync(`${data}-volume`), data);
    await expect(
      rescue.planRestore({ ...NEWEST, options: ["--at", "2020-01-01T00:00Z"] }),
    ).rejects.toThrow(/^db1: cannot restore: .*The nearest moment/s);
    await rescue.fetchSet(await rescue.planRestore(NEWEST), 1);
    const restore = await rescue.planRestore(NEWEST);
    const { clusterId } = restore;
    await rescue.fetchSet(restore, 1);
    expect(notes.at(-1)).toEndWith(", 2 keys\n");
    expect((await rescue.describe()).restored).toEqual({ clusterId, stage: "fetched" });

    const place = isLinked ? `${data}/aside-restored` : `${data}.restored`;
    fs.renameSync(place, `${place}.entering`);
    fs.mkdirSync(data, { recursive: true });
    fs.renameSync(`${place}.entering/wal`, `${data}/wal`);
    expect((await rescue.describe()).restored).toEqual({ clusterId, stage: "entering" });
    for (const _ of [1, 2]) await rescue.enterSet();
    expect((await rescue.describe()).restored).toEqual({ clusterId, stage: "entered" });
    expect(fs.readdirSync(data)).toEqual(
      expect.arrayContaining(["IDENTITY", "RESTORED", "tables"]),
    );

    const member = {
      ...{ nodeId: clusterId, clusterId, setId: clusterId, incarnation: 1, marksFrom: null },
      ...{ promise: { epoch: 0, leaseMs: 0 }, bootId: crypto.randomUUID(), isExposed: false },
    };
    fs.writeFileSync(`${data}/MEMBER`, encodeMemberState(member));
    const { last } = (await rescue.describe()).member!;
    expect(last!.index).toBeGreaterThanOrEqual(restore.plan.sets[0]!.point.index);
  }
});

test("the second key opens a backup, as the folder's and as a source's", async () => {
  const other = "7".repeat(64);
  const { rescue, system } = machineWith("backup-to /var/backups/main", other, KEY);
  const repository = system.pathOf("/var/backups/main");
  fs.mkdirSync(repository, { recursive: true });
  await backUp("rotating", "--backup-to", repository);
  const { plan } = await rescue.planRestore(NEWEST);
  const source = { place: "/var/backups/main", key: base64(other) };
  await expect(rescue.planRestore(NEWEST, source)).rejects.toThrow("key");
  const both = await rescue.planRestore(NEWEST, { ...source, secondKey: base64(KEY) });
  expect(both.plan.history).toBe(plan.history);
});

test.skipIf(whyNoZookeeper() !== "")(
  "a restore logs in at ZooKeeper by the folder's secret",
  async () => {
    const zookeeper = await Zookeeper.start(1);
    const address = `127.0.0.1:${zookeeper.servers[0]!.clientPort}/restored`;
    const kindRead = async (...secrets: string[]) => {
      const visitor = await connected(connect(address, { logins: loginsOf("", secrets) }));
      return (await visitor.read(CLUSTER_PATH).finally(() => visitor.close())).kind;
    };
    try {
      const cluster = `cluster-enabled yes\nzookeeper ${address}\ncluster-secret ${KEY}`;
      const { rescue, system } = machineWith(`backup-to /var/backups/main\n${cluster}`, KEY);
      const repository = system.pathOf("/var/backups/main");
      fs.mkdirSync(repository, { recursive: true });
      await backUp("with-secret", "--backup-to", repository);
      await rescue.foundCluster(await rescue.planRestore(NEWEST));
      expect([await kindRead(), await kindRead(KEY)]).toEqual(["unavailable", "ok"]);
    } finally {
      await zookeeper.stop();
    }
  },
);

test("no restore is planned for a node that is too small for the backup's log segments", async () => {
  const { rescue, system } = machineWith("backup-to /var/backups/main\nmaxmemory 799mb", KEY);
  const repository = system.pathOf("/var/backups/main");
  fs.mkdirSync(repository, { recursive: true });
  await backUp("large", "--backup-to", repository, "--engine-segment-bytes", "64mb");
  await expect(rescue.planRestore(NEWEST)).rejects.toThrow(
    /^db1: dkv.conf:4: .* need maxmemory 800mb, and a node would have 799mb/,
  );
});

test.skipIf(whyNoMoto() !== "")(
  "staging only reads the source's bucket, with the source's keys",
  async () => {
    const s3 = await S3Server.moto();
    const mock = await MockS3.start(s3.endpoint);
    try {
      const place = `s3://${S3_BUCKET}/production`;
      await backUp("production", "--backup-to", place, ...s3.flags("--backup-", s3.endpoint));
      const methods = new Set<string>();
      mock.onRequest = ({ method }) => methods.add(method);
      const settings = `backup-to s3://${S3_BUCKET}/staging\nbackup-s3-endpoint ${mock.endpoint}`;
      const { rescue, notes } = machineWith(settings, "7".repeat(64));
      const source = { place, credentials: base64(fs.readFileSync(s3.credentialsFile)) };
      await expect(rescue.planRestore(NEWEST, source)).rejects.toThrow("key");
      const keyed = { ...source, key: base64(KEY) };
      await rescue.fetchSet(await rescue.planRestore(NEWEST, keyed), 1, keyed);
      expect([notes.at(-1), [...methods]]).toEqual([expect.stringContaining("2 keys"), ["GET"]]);
    } finally {
      mock.stop();
      await s3.stop();
    }
  },
);
