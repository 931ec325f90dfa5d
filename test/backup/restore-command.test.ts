/** One real round: a server backs up to a directory and is killed. The commands that read its backup run in this process. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import { shapeOf } from "../../src/app/backup/fixed-restore.ts";
import { withPasswords } from "../../src/app/backup/restore-cluster.ts";
import { runRestore } from "../../src/app/backup/restore-command.ts";
import { repositoryPlace } from "../../src/app/shared/backup-options.ts";
import { openObjects } from "../../src/backup/objects/open-objects.ts";
import { Repository } from "../../src/backup/repository/repository.ts";
import { momentText } from "../../src/backup/restore/moment-text.ts";
import { SystemClock } from "../../src/base/clock.ts";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { SystemProcessMemory } from "../../src/base/memory/process-memory.ts";
import { ExportScene, exportHere, run } from "../migration/export/export-support.ts";
import { imageOf, StartingNode } from "../migration/load/starting-node.ts";
import { until } from "../support/dkv-cluster.ts";
import { seededBytes } from "./archive-fixture.ts";

const scene = new ExportScene();
const BACKUP = scene.path("backup");
/** Permissions do not stop root, but a name of this length does. */
const UNSEARCHABLE = scene.path("n".repeat(300));
/** A busy machine gets these lines, too. */
const PROGRESS = /^[a-z ]+: \d+%, /;
/** A moment after the first writes. */
let firstMs = 0;
let emptyMs = 0;

async function restoreHere(
  argv: readonly string[],
  { clock = new SystemClock(), isStopped = false } = {},
) {
  const output: string[] = [];
  const errors: string[] = [];
  const status = await runRestore([BACKUP, ...argv], {
    ...{ clock, fileSystem: new DiskFileSystem(), processMemory: new SystemProcessMemory() },
    ...{ command: "dkv", variables: {}, zone: "Asia/Tokyo", userId: 0, ownerOf: () => 0 },
    randomBytes: (count) => crypto.getRandomValues(new Uint8Array(count)),
    signal: isStopped ? AbortSignal.abort() : new AbortController().signal,
    stdout: { write: (text) => output.push(text) },
    stderr: { write: (text) => PROGRESS.test(text) || errors.push(text) },
  });
  return { status, output: output.join(""), errors: errors.join("") };
}

/** Asks a server in this process that starts on a copy of the directory. */
async function ask(directory: string, ...lines: string[]) {
  const names = [...new Bun.Glob("**/*").scanSync(directory)];
  const files = names.map((name) => [name, fs.readFileSync(`${directory}/${name}`)]);
  const node = await new StartingNode(imageOf(Object.fromEntries(files))).start();
  return await run(node.port, ...lines).finally(() => node.stop());
}

beforeAll(async () => {
  const server = await scene.dkv("original", "--backup-to", BACKUP);
  const { port } = server;
  await run(
    port,
    "ACL SETUSER app on nopass ~* +@all",
    "ACL SETUSER leaked on nopass +@all",
    "SAVE",
  );
  emptyMs = Date.now();
  await until("the clock has moved", async () => Date.now() > emptyMs + 2);
  await run(port, "SET key first", "SET brief since-expired EX 3600");
  firstMs = Date.now();
  await until("the clock has moved", async () => Date.now() > firstMs + 2);
  await run(port, "SET key second", "DEL brief");
  for (let count = 0; count < 3; count++) await run(port, "FLUSHALL");
  await run(port, "ACL DELUSER leaked", "SET key third", "FEED OPEN migration READONLY");
  expect(await run(port, "SAVE")).toEqual(["OK"]);
  await server.kill();
  fs.rmSync(scene.path("original"), { recursive: true });
});

afterAll(() => scene.stop());

test("dkv restore --before-flush brings back keys and users after all of the disk is lost", async () => {
  const directory = scene.path("new/rescued");
  const { status, output, errors } = await restoreHere(["--dir", directory, "--before-flush"]);
  expect([status, errors]).toEqual([
    0,
    expect.stringMatching(
      /^note: the last 2 flushes have removed nothing. The one before is .*\n$/,
    ),
  ]);
  expect(output).toMatch(/^moment +\S+Z \(\S+\+09:00 in Asia\/Tokyo\)$/m);
  expect(output).toContain("keys        1\n");
  expect(output).toContain(`start       dkv --dir ${directory}\n`);
  expect(await ask(directory, "GET key", "ACL USERS")).toEqual(["second", ["app", "default"]]);
});

test("--old-users brings a deleted user back, for a server and in the plan of a cluster", async () => {
  const directory = scene.path("old");
  await restoreHere(["--dir", directory, "--before-flush", "--old-users"]);
  expect(await ask(directory, "ACL USERS")).toEqual([["app", "default", "leaked"]]);
  const objects = openObjects(repositoryPlace(BACKUP, {}, {}).objects, {
    clock: new SystemClock(),
    random: Math.random,
  });
  const repository = await Repository.open({ objects, random: seededBytes(1) });
  const plannedUsers = async (...more: string[]) => {
    const { output } = await restoreHere(["--cluster", "-n", "--json", "--before-flush", ...more]);
    return [...(await shapeOf(repository, JSON.parse(output).plan)).users.keys()];
  };
  expect([await plannedUsers(), await plannedUsers("--old-users")]).toEqual([
    ["app"],
    ["app", "leaked"],
  ]);
  objects.close();
  expect((await restoreHere(["--dir", directory, "--old-users", "--no-users"])).status).toBe(2);
});

test("dkv restore ends the feeds of the original and says so, unless it is to keep them", async () => {
  const ended = await restoreHere(["--dir", scene.path("ended")]);
  expect(ended.errors).toContain("was fed by 'migration'. The restored one does not");
  expect(await ask(scene.path("ended"), "GET key", "SET key new")).toEqual(["third", "OK"]);
  const kept = await restoreHere(["--dir", scene.path("kept"), "--keep-feeds", "-q"]);
  expect(kept).toEqual({ status: 0, output: "", errors: "" });
  expect(`${await ask(scene.path("kept"), "SET key new")}`).toStartWith("-READONLY");
});

test("dkv restore says that a moment is empty, also with --quiet", async () => {
  const { errors } = await restoreHere(["--dir", scene.path("empty"), "-q", "--at", `${emptyMs}`]);
  expect(errors).toContain("this moment is empty");
});

test("dkv restore says which zone it has assumed", async () => {
  const local = momentText(firstMs, "Asia/Tokyo");
  const typed = local.replace("T", " ").replace("+09:00", "");
  const { errors, output } = await restoreHere(["--dir", scene.path("zone"), "--at", typed]);
  expect(errors).toBe(`note: '${typed}' has no zone, and is read in Asia/Tokyo: ${local}\n`);
  expect(output).toContain(momentText(firstMs));
});

test("a restore that continues keeps its moment, though '-1h' means another one by then", async () => {
  const argv = ["--dir", scene.path("stopped"), "--at", "-1h"];
  const clock = new SystemClock();
  clock.wallMs = () => firstMs + 3_600_000;
  const stopped = await restoreHere(argv, { clock, isStopped: true });
  expect(stopped).toMatchObject({ status: 1, errors: expect.stringContaining("No server starts") });
  const refused = await exportHere([scene.path("stopped"), "-"]);
  expect(refused.errors).toContain("has only a part of a backup");
  const again = await restoreHere(argv);
  expect(again.errors).toContain(`continuing to ${momentText(firstMs)}`);
  expect(await ask(scene.path("stopped"), "GET key")).toEqual(["first"]);
});

test("--own-password replaces only the passwords of the user default", () => {
  const [old, fresh] = ["old", "new"].map((each) => `#${Bun.SHA256.hash(each, "hex")}`);
  const users = new Map(["default", "app"].map((name) => [name, `on ${old} ${old} ~* -flushall`]));
  expect([...withPasswords(users, ["new"]).values()]).toEqual([
    `on ${fresh} ~* -flushall`,
    users.get("app")!,
  ]);
  expect(withPasswords(users, [])).toEqual(users);
});

test("a plan of --dry-run restores its set without ZooKeeper, and --no-hold writes nothing", async () => {
  const listing = () =>
    [...new Bun.Glob("**/*").scanSync({ cwd: BACKUP, onlyFiles: false })].map(
      (name) => `${name} ${fs.statSync(`${BACKUP}/${name}`, { bigint: true }).mtimeNs}`,
    );
  const before = listing();
  const dry = ["--cluster", "--dry-run", "--no-hold", "--at", `${firstMs}`];
  expect((await restoreHere(dry)).output).toContain(`plain cluster at ${momentText(firstMs)}`);
  const { output } = await restoreHere([...dry, "--json"]);
  const { clusterId, plan } = JSON.parse(output);
  fs.writeFileSync(scene.path("plan.json"), output);
  const argv = [
    "--cluster",
    "--no-hold",
    "--plan",
    scene.path("plan.json"),
    "--dir",
    scene.path("set"),
  ];
  expect((await restoreHere(argv)).output).toEndWith("/set, 2 keys\n");
  expect(fs.readFileSync(scene.path("set/RESTORED_SET"), "utf8")).toContain(clusterId);
  expect(await restoreHere(argv)).toMatchObject({ status: 0, errors: "" });
  expect(listing()).toEqual(before);

  const listed = await restoreHere([...dry, "--json", "--history", `gone,${plan.history}`]);
  expect(JSON.parse(listed.output).plan).toEqual(plan);
  // Without a moment only the first counts: a later one would silently lack its writes.
  const newest = await restoreHere(["--cluster", "-n", "--history", `gone,${plan.history}`]);
  expect(newest.errors).toContain("has no history gone");
});

test.each([
  [["--cluster", "--dry-run"], 2, "cannot be used with"],
  [["--cluster", "--json"], 2, "--json needs --dry-run"],
  [["--plan", "plan.json"], 2, "add --cluster"],
  [["--cluster", "--plan", "plan.json", "--at", "now"], 2, "cannot be used with"],
  [["--cluster", "--plan", scene.path("original.log")], 1, "is no plan"],
  [["--cluster", "--plan", scene.path("absent")], 1, "cannot be read (ENOENT)"],
  [["--at", "01/02/2026 14:00"], 2, "which is the day"],
  [["--at", "now", "--before-flush"], 2, "cannot be used with"],
  [["--at", "2020-01-01T00:00Z"], 1, "The nearest moment is --at"],
  [["--history", "none"], 1, "has no history none. Name one:\n  --history "],
  [["--dir", `${BACKUP}/inside`], 1, "are in each other"],
  [["--dir", `${BACKUP}/../original.log`], 1, "is a file"],
  [["--dir", UNSEARCHABLE], 1, "dkv: cannot restore: "],
])("dkv restore %j is refused, and makes no directory", async (argv, status, text) => {
  const result = await restoreHere(["--dir", scene.path("never"), ...argv]);
  expect(result).toEqual({ status, output: "", errors: expect.stringContaining(text) });
  expect(fs.existsSync(scene.path("never"))).toBe(false);
});

test("dkv export shows the keys of a moment as they were, also one that has expired since", async () => {
  const clock = new SystemClock();
  clock.wallMs = () => firstMs + 7_200_000;
  const then = await exportHere([BACKUP, "--at", "2 hours ago", "-"], undefined, clock);
  expect(then.errors).toContain("exported 2 keys");
  for (const value of ["first", "since-expired"]) expect(then.output.includes(value)).toBe(true);
  const later = await exportHere([BACKUP, "--before-flush", scene.path("dump.rdb")]);
  expect(later.errors).toContain("exported 1 keys");
  expect(fs.readFileSync(scene.path("dump.rdb")).includes("second")).toBe(true);
  expect(fs.readdirSync(scene.root).filter((name) => name.includes("scratch"))).toEqual([]);
  const refused = await exportHere([scene.root, "--at", "now", "-"]);
  expect(refused).toMatchObject({ status: 2, errors: expect.stringContaining("holds no backup") });
});

test("dkv export names a directory that it cannot look into", async () => {
  expect(await exportHere([UNSEARCHABLE, "-"])).toMatchObject({
    status: 1,
    errors: expect.stringMatching(/^dkv: cannot export: .*ENAMETOOLONG/),
  });
});
