/** Nodes with real archivers and one record. Each sees the objects that the test mounts for it. test/health has real processes. */
import { expect, test } from "bun:test";
import { RecordedRepository } from "../../src/app/node/recorded-repository.ts";
import { ObjectStoreError } from "../../src/backup/objects/object-store.ts";
import { replaceSmallFile } from "../../src/base/disk/whole-files.ts";
import type { Coordinator } from "../../src/cluster/coordination/coordinator.ts";
import type { HeldObject } from "../support/memory-objects.ts";
import { TracedFileSystem } from "../support/traced-file-system.ts";
import { type ArchivedOptions, ArchivedStore, SET } from "./archived-store.ts";

type Place = Map<string, HeldObject>;

const TRIAL_MS = 30_000;
const ADDRESS = "/mnt/dkv";

const newDisk = () => new TracedFileSystem(new Map(), () => undefined);
const trialOf = (node: ArchivedStore) => node.archiver.status.trial.outcome;

function recordOn(fileSystem = newDisk(), address = ADDRESS, coordinator?: () => Coordinator) {
  fileSystem.makeDirectory("/data");
  return new RecordedRepository({ address, fileSystem, directory: "/data", coordinator });
}

/** The one document, with the outcomes of a Coordinator. */
class Ensemble {
  document: { data: Uint8Array; version: number } | undefined = undefined;
  isAway = false;

  read() {
    if (this.isAway) return { kind: "unavailable" };
    return this.document === undefined ? { kind: "missing" } : { kind: "ok", ...this.document };
  }

  create(path: string, data: Uint8Array) {
    return this.write(path, data, -1);
  }

  write(_: string, data: Uint8Array, version: number) {
    if (version !== (this.document?.version ?? -1)) return { kind: "conflict" };
    this.document = { data, version: version + 1 };
    return { kind: "ok" };
  }

  record(address = ADDRESS, disk = newDisk()): RecordedRepository {
    return recordOn(disk, address, () => this as unknown as Coordinator);
  }

  async recordedId(): Promise<string | undefined> {
    return (await this.record().read(undefined)).id;
  }

  async node(objects: Place, options: ArchivedOptions = {}): Promise<ArchivedStore> {
    const node = await ArchivedStore.open({ objects, record: this.record(), ...options });
    node.archiver.beginTrials({ nodeId: "n1", history: SET.history });
    await node.rest();
    return node;
  }
}

async function expectBackup(node: ArchivedStore): Promise<void> {
  await node.write(2);
  await node.archive();
  await node.expectRestorable();
}

async function newCluster(options: ArchivedOptions = {}) {
  const ensemble = new Ensemble();
  const shared: Place = new Map();
  const writer = await ensemble.node(shared, options);
  await expectBackup(writer);
  return { ensemble, shared, writer };
}

/** Returns a repository with the cluster's history, as a node without a record makes it. */
async function strayRepository(): Promise<Place> {
  return (await ArchivedStore.open()).objects.objects;
}

function mount(place: Place, content: Place): void {
  place.clear();
  for (const [name, object] of content) place.set(name, object);
}

function refuse(node: ArchivedStore, isRefused: (call: string, name: string) => boolean): void {
  node.objects.before = (call, name) => {
    if (isRefused(call, name)) throw new ObjectStoreError("refused", `cannot ${call} ${name}`);
  };
}

const PLACES = [
  ["no repository", async (): Promise<Place> => new Map()],
  ["another repository", strayRepository],
] as const;

test.each(PLACES)(
  "a node that finds %s fails as a replica and as the writer, and changes nothing there",
  async (found, makePlace) => {
    const { ensemble, shared, writer } = await newCluster();
    const local = await makePlace();
    const before = new Map(local);
    const image = writer.disk.image();
    const wallMs = writer.clock.wallMs();
    const node = await ensemble.node(local, { image, wallMs, isReplica: true });
    expect(trialOf(node)).toBe("missing");
    expect(node.warnings).toEqual([expect.stringContaining(`has ${found} on this node`)]);
    node.settings.keepMs = 1;
    node.serve();
    await node.write(2);
    await expect(node.archive()).rejects.toThrow(`has ${found} on this node`);
    await node.pass(TRIAL_MS, 3);
    expect(node.archiver.status).toMatchObject({ restorableMs: 0, oldestMs: 0 });
    expect(local).toEqual(before);

    mount(local, shared);
    await expectBackup(node);
    expect(node.archiver.status).toMatchObject({ gaps: 0, lastError: undefined });
  },
);

test.each(PLACES)(
  "a writer whose mount has %s for a while continues without a gap",
  async (found, makePlace) => {
    const { shared, writer } = await newCluster();
    const [own, other] = [new Map(shared), await makePlace()];
    mount(shared, other);
    for (let round = 0; round < 2; round++) {
      await writer.write();
      await expect(writer.archive()).rejects.toThrow(`has ${found} on this node`);
    }
    expect(shared).toEqual(other);
    mount(shared, own);
    await expectBackup(writer);
    expect(writer.archiver.status.gaps).toBe(0);
  },
);

test.each(PLACES)(
  "a writer that adopts a place with %s takes the other writers and the replicas along",
  async (_, makePlace) => {
    const { ensemble, shared, writer } = await newCluster();
    const replica = await ensemble.node(shared, { isReplica: true });
    const other = await ensemble.node(shared, { isReplica: true });
    other.archiver.start({ ...SET, set: "b", store: other.store, isStillWriter: async () => true });
    await other.archive();
    mount(shared, await makePlace());
    for (const node of [writer, other]) await expect(node.archive()).rejects.toThrow("ADOPT");
    await replica.pass(TRIAL_MS);
    expect(trialOf(replica)).toBe("missing");

    await writer.archiver.adopt();
    await expectBackup(writer);
    await other.archive();
    expect(other.namesIn("bases/b")).toHaveLength(1);
    await replica.pass(5000);
    expect([writer, replica].map(trialOf)).toEqual(["ok", "ok"]);
    expect(await ensemble.recordedId()).toBe((await writer.repository()).id);
  },
);

test("a deposed writer adopts nothing", async () => {
  const { ensemble, shared, writer } = await newCluster();
  const id = await ensemble.recordedId();
  shared.clear();
  writer.isWriter = false;
  await expect(writer.archiver.adopt()).rejects.toThrow("still the primary");
  expect([shared.size, await ensemble.recordedId()]).toEqual([0, id]);
});

test("a writer does not prune another repository that its mount has by now", async () => {
  const { shared, writer } = await newCluster();
  mount(shared, await strayRepository());
  await writer.write();
  await expect(writer.archive()).rejects.toThrow("has another repository");
  const names: string[] = [];
  writer.objects.before = (_, name) => names.push(name);
  writer.settings.keepMs = 1;
  await writer.pass(TRIAL_MS, 3);
  expect(new Set(names)).toEqual(new Set(["histories/", "REPOSITORY"]));
});

test("a replica misses the repository while its writer archives to a copy of it", async () => {
  const { ensemble, shared, writer } = await newCluster();
  const place = new Map(shared);
  const replica = await ensemble.node(place, { isReplica: true });
  let repositoryId = (await writer.repository()).id;
  replica.archiver.compareWithWriter(() => {
    const { line, archivedIndex } = writer.archiver.status;
    return Promise.resolve({ repositoryId, line: { ...SET, line: line! }, index: archivedIndex });
  });
  const tried = () => replica.archiver.tryNow().then(() => trialOf(replica));
  expect(await tried()).toBe("ok");
  await expectBackup(writer);
  expect(await tried()).toBe("missing");
  expect(replica.warnings).toEqual([expect.stringContaining("sees a copy of the repository")]);
  mount(place, shared);
  expect(await tried()).toBe("ok");
  await writer.archiver.takeBase();
  mount(place, new Map([...shared].filter(([name]) => !name.includes("/log/"))));
  const base = (await writer.catalog()).spans.at(-1)!.bases.at(-1)!;
  const told = { line: base, index: base.index };
  replica.archiver.compareWithWriter(async () => ({ ...told, repositoryId }));
  expect(await tried()).toBe("ok");
  told.index++;
  expect(await tried()).toBe("missing");
  repositoryId = "at another backup-to";
  expect(await tried()).toBe("ok");
});

test("a writer that adopts a repository takes its former writers for no clone", async () => {
  const { shared, writer } = await newCluster();
  const former = await ArchivedStore.open();
  for (let term = 0; term < 2; term++) {
    former.serve();
    await former.archive();
  }
  mount(shared, former.objects.objects);
  await writer.archiver.adopt();
  expect(writer.namesIn("writers").filter((name) => name.includes("copy-"))).toEqual([]);
});

test("a writer that returns from a stale copy takes the writers since then for no clone", async () => {
  const { ensemble, shared, writer } = await newCluster();
  const place = new Map(shared);
  for (let term = 0; term < 3; term++) {
    writer.serve();
    await expectBackup(writer);
  }
  const next = await writer.restart({ objects: place, record: ensemble.record() });
  await expectBackup(next);
  mount(place, shared);
  await next.write();
  await next.archive();
  expect(next.archiver.status).toMatchObject({ isDisputed: false, lacksBase: false });
});

test("trials write at the start, on demand and once an hour, and leave nothing", async () => {
  const { ensemble, shared } = await newCluster();
  const before = new Map(shared);
  const node = await ensemble.node(shared, { isReplica: true });
  const calls: string[] = [];
  node.objects.before = (call) => calls.push(call);
  const puts = () => calls.filter((call) => call === "put").length;
  await node.pass(10 * TRIAL_MS, 10);
  expect([puts(), calls.length]).toEqual([0, 40]);
  await node.archiver.tryNow();
  expect(puts()).toBe(1);
  await node.pass(3_600_000);
  expect([puts(), trialOf(node), shared]).toEqual([2, "ok", before]);
  await node.archiver.close();
  calls.length = 0;
  await node.pass(2 * TRIAL_MS);
  expect(calls).toEqual([]);
});

test("a trial fails as long as writes do, but not for a deletion or one name that is refused", async () => {
  const { ensemble, shared } = await newCluster();
  const node = await ensemble.node(shared, { isReplica: true });
  refuse(node, (call) => call === "put");
  await node.archiver.tryNow();
  await node.pass(TRIAL_MS, 6);
  expect([trialOf(node), node.warnings.length]).toEqual(["unwritable", 1]);
  refuse(node, (call, name) => call === "delete" || name === "TRIAL-n1");
  await node.pass(5000);
  expect(trialOf(node)).toBe("ok");
  await node.archiver.tryNow();
  expect([...shared.keys()].filter((name) => name.startsWith("TRIAL"))).toHaveLength(1);
});

test("a trial that hangs gets a result in time, and none piles up behind it", async () => {
  const { ensemble, shared } = await newCluster();
  const node = await ensemble.node(shared, { isReplica: true });
  const hang = Promise.withResolvers<void>();
  let callCount = 0;
  node.objects.before = () => ++callCount && hang.promise;
  await node.pass(2 * TRIAL_MS, 2);
  expect(trialOf(node)).toBe("unreachable");
  await Promise.all([node.archiver.tryNow(), node.pass(7000)]);
  expect(callCount).toBe(1);
  hang.resolve();
  await node.rest();
  expect(trialOf(node)).toBe("ok");
});

test("a trial takes only the key file, with which the next start has to open the repository", async () => {
  const secret = "k".repeat(32);
  let inFile = secret;
  const { writer } = await newCluster({ secret, readSecret: () => inFile });
  inFile = "x".repeat(32);
  await writer.archiver.tryNow();
  expect(trialOf(writer)).toBe("locked");
  await expectBackup(writer);
  await (await writer.repository()).rekey(inFile);
  await writer.archiver.tryNow();
  expect(trialOf(writer)).toBe("ok");
});

test("a replica begins no repository, and does not miss one before the first writer", async () => {
  const node = await new Ensemble().node(new Map(), { isReplica: true });
  expect([node.objects.objects.size, trialOf(node)]).toEqual([0, "untried"]);
});

test("a wrong key still stops the start of a node", async () => {
  const { ensemble, shared } = await newCluster();
  await expect(ensemble.node(shared, { secret: "k".repeat(32) })).rejects.toThrow("not encrypted");
});

test("a changed backup-to gets a repository by itself, and the former one keeps its own", async () => {
  const { ensemble } = await newCluster();
  const record = ensemble.record("s3://bucket/dkv");
  const moved = await ensemble.node(new Map(), { record, isReplica: true });
  moved.archiver.noteArchived(1);
  moved.serve();
  await expectBackup(moved);
  for (const address of ["s3://bucket/dkv", ADDRESS]) {
    const other = await ensemble.node(new Map(), { record: ensemble.record(address) });
    await expect(other.archive()).rejects.toThrow("has no repository");
  }
});

test("a cluster without a record begins no repository once a writer has told of one", async () => {
  const former = await ArchivedStore.open();
  await expectBackup(former);
  const ensemble = new Ensemble();
  const local: Place = new Map();
  const node = await former.restart({ objects: local, record: ensemble.record(), isReplica: true });
  node.archiver.noteArchived(former.archiver.archivedIndex);
  node.serve();
  await expect(node.archive()).rejects.toThrow("has no repository");
  mount(local, former.objects.objects);
  await expectBackup(node);
  expect(node.archiver.status.gaps).toBe(0);
  expect(await ensemble.recordedId()).toBe((await node.repository()).id);
});

test("of writers that record at the same time, only those with the first repository succeed", async () => {
  const ensemble = new Ensemble();
  const kept = ["one", "one", "other"].map((id) => ensemble.record().keep(id, undefined));
  const outcomes = (await Promise.allSettled(kept)).map(({ status }) => status);
  expect(outcomes).toEqual(["fulfilled", "fulfilled", "rejected"]);
  expect(await ensemble.recordedId()).toBe("one");
});

test("a node needs the coordinator only once, and records the id again in a new ensemble", async () => {
  const { ensemble, shared } = await newCluster();
  const id = await ensemble.recordedId();
  const disk = newDisk();
  await ensemble.node(shared, { record: ensemble.record(ADDRESS, disk), isReplica: true });
  const restart = (place: Place) =>
    ensemble.node(place, { record: ensemble.record(ADDRESS, disk) });
  ensemble.isAway = true;
  const stranger = await ensemble.node(new Map());
  await expect(stranger.archive()).rejects.toThrow("ZooKeeper cannot be asked");
  expect(stranger.objects.objects.size).toBe(0);
  await expectBackup(await restart(new Map(shared)));

  Object.assign(ensemble, { isAway: false, document: undefined });
  await expect((await restart(new Map())).archive()).rejects.toThrow("has no repository");
  await expectBackup(await restart(shared));
  expect(await ensemble.recordedId()).toBe(id);
});

test("a standalone server remembers its repository through a restart", async () => {
  const disk = newDisk();
  const first = await ArchivedStore.open({ record: recordOn(disk) });
  await expectBackup(first);
  const next = await first.restart({ objects: new Map(), record: recordOn(disk) });
  await expect(next.archive()).rejects.toThrow("has no repository");
  await next.archiver.adopt();
  await expectBackup(await next.restart({ record: recordOn(disk) }));
});

test("a corrupt record leaves the choice to the archived history, and is written again", async () => {
  const disk = newDisk();
  await recordOn(disk).keep("first", undefined);
  replaceSmallFile(disk, "/data/BACKUP", '{"places":[{"addr\0');
  const record = recordOn(disk);
  expect(await record.read("archived")).toEqual({ history: "archived" });
  await record.keep("first", undefined);
  expect(await recordOn(disk).read("archived")).toEqual({ id: "first" });
});
