/** The real scripts and the real protocol. `ssh`, `sudo`, `systemctl` and the package's programs are stand-ins, in a folder. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { PassThrough } from "node:stream";
import { makeUntil } from "../../../scripts/start/waiting.ts";
import { toolEnvironment } from "../../../src/app/tool-environment.ts";
import { SystemClock } from "../../../src/base/clock.ts";
import { LocalSystem } from "../../../src/base/process/local-system.ts";
import { MachineFolder } from "../../../src/tools/apply/folder/cluster-folder.ts";
import { PROGRAM } from "../../../src/tools/apply/folder/services.ts";
import { readPackage } from "../../../src/tools/apply/machine/debian-package.ts";
import {
  MachineLostError,
  type MachineSession,
} from "../../../src/tools/apply/machine/machine-session.ts";
import { RootShell } from "../../../src/tools/apply/machine/root-shell.ts";
import { realSite } from "../../../src/tools/apply/real-site.ts";
import { runTool } from "../../../src/tools/run-tool.ts";
import { writePackage } from "./packages.ts";

const AWKWARD = `it's "$HOME" \`id\` \\ *`;

/** Each notes its command line in $ROOT/calls. */
const STAND_INS = {
  ssh: `while [ "$1" != -- ]; do shift; done; shift 2
echo "Welcome"; printf 'no last newline'; echo "A banner" >&2
[ ! -e "$ROOT/down" ] || { echo "ssh: connect to host: No route to host" >&2; exit 255; }
exec sh -c "$*"`,
  id: `if [ -e "$ROOT/user" ]; then echo 1000; else echo 0; fi`,
  sudo: `while [ -s "$ROOT/user" ]; do
  printf %s "$3" >&2; IFS= read -r given || exit 1
  [ "$given" != "$(cat "$ROOT/user")" ] || break
done
shift 3; exec "$@"`,
  systemctl: `for unit; do :; done; state="$ROOT/state-$unit"
case $1$2 in
  show-P) if [ "$3" = MainPID ]; then cat "$ROOT/main" 2>/dev/null || echo 0; else cat "$state" 2>/dev/null || echo inactive; fi ;;
  show*) echo "ActiveState=$(cat "$state" 2>/dev/null)"; echo UnitFileState=enabled ;;
  start*) echo active >"$state" ;;
  stop*) rm -f "$state" ;;
esac`,
  dpkg: `[ "$1" != --print-architecture ] || echo amd64`,
  "dpkg-query": `cat "$ROOT/version"`,
  "dpkg-deb": `ar p "$2" data.tar.gz | gzip -d`,
  "apt-get": `for last; do :; done
[ "$last" != update ] || exit 100
ar p "$last" data.tar.gz | tar -xz --no-overwrite-dir -C "$ROOT" && printf 'installed 0.14.0' >"$ROOT/version"`,
  setpriv: `shift 3; exec "$@"`,
};

/** Stands for a dkv whose `cluster check --local` refuses the directive "later". */
const OLD_PROGRAM = `#!/bin/sh
[ "$1" = cluster ] || exit 0
line=$(grep -n '^later' "$4/dkv.conf" | cut -d: -f1)
[ -n "$line" ] || { echo '{"findings":[]}'; exit; }
printf '{"findings":[{"weight":"critical","title":"%s: Bad directive"}]}\\n' "$4/dkv.conf:$line"; exit 1`;

class RootedSystem extends LocalSystem {
  override pathOf = (path: string) => join(root, path);
  override isRoot = () => true;
  override isOwnHost = (host: string) => Promise.resolve(host === "db1");
}

let root: string;
let sessions: MachineSession[];
let output: string[];

function put(path: string, content: string): void {
  fs.mkdirSync(dirname(join(root, path)), { recursive: true });
  fs.writeFileSync(join(root, path), content, { mode: 0o755 });
}

const read = (path: string) =>
  fs.readFileSync(path.startsWith(root) ? path : join(root, path), "utf8");
const variables = () => ({ ROOT: root, PATH: `${root}/stand-ins:${process.env["PATH"]}` });

/** With `typed` it has a terminal, which answers each question with the next line. */
function environmentOf(typed?: string[]) {
  const stdin = Object.assign(new PassThrough(), { isTTY: typed !== undefined });
  const write = (text: unknown) => {
    output.push(`${text}`);
    if (`${text}`.endsWith(": ")) stdin.write(`${typed!.shift()}\r`);
  };
  return {
    ...toolEnvironment({ command: "dkv", variables: variables(), random: Math.random }),
    system: new RootedSystem(),
    stdin: stdin as unknown as NodeJS.ReadStream,
    stdout: { write },
    stderr: { write },
  };
}

async function open(site = realSite(environmentOf())): Promise<MachineSession> {
  sessions.push(await site.openSession(AWKWARD));
  return sessions.at(-1)!;
}

const folderWith = (files: Record<string, string>) =>
  new MachineFolder(
    "db1",
    "cluster/db1",
    new Map(Object.entries(files).map(([name, text]) => [name, Buffer.from(text)])),
  );

beforeEach(() => {
  root = fs.mkdtempSync(join(tmpdir(), "dkv's $shell "));
  [sessions, output] = [[], []];
  for (const [name, text] of Object.entries(STAND_INS))
    put(`stand-ins/${name}`, `#!/bin/sh\nprintf '%s\\n' "${name} $*" >>"$ROOT/calls"\n${text}\n`);
  for (const path of ["etc/dkv", "etc/dkv-zookeeper", "var/lib/dkv-zookeeper", "usr/bin"])
    fs.mkdirSync(join(root, path), { recursive: true });
});

afterEach(() => {
  for (const session of sessions) session.close();
  fs.rmSync(root, { recursive: true, force: true, maxRetries: 5 });
});

describe("a session", () => {
  test("keeps words, variables and input as they are, behind a noisy login", async () => {
    const session = await open();
    const words = ["sh", "-c", 'printf "%s|" "$0" "$SECRET"; cat; echo no >&2; exit 3', AWKWARD];
    const options = {
      user: "dkv",
      variables: { SECRET: `secret ${AWKWARD}` },
      input: Buffer.from("ä\n\0"),
    };
    expect(await session.run(words, options)).toEqual({
      status: 3,
      stdout: `${AWKWARD}|secret ${AWKWARD}|ä\n\0`,
      stderr: "no\n",
    });
    expect(read("calls")).toContain(` -- ${AWKWARD} sh\n`);
    expect(read("calls")).not.toMatch(/secret |^sudo/m);
  });

  test("uses sudo without a password", async () => {
    put("user", "");
    await open();
    expect(read("calls")).toContain("sudo -S");
  });

  test("asks for sudo's password until it is right, then no more, and shows it nowhere", async () => {
    const password = `pass ${AWKWARD}`;
    put("user", password);
    const site = realSite(environmentOf(["wrong", password]));
    (await open(site)).close();
    await open(site);
    expect(output.filter((each) => each.includes("Password for sudo")).length).toBe(2);
    expect(output.join() + read("calls")).not.toContain("pass it's");
  });

  test("says that sudo's password needs a terminal", async () => {
    put("user", "password");
    await expect(open()).rejects.toThrow("no terminal");
  });

  test("tells a machine that is down from one that refuses", async () => {
    put("down", "");
    await expect(open()).rejects.toEqual(expect.any(MachineLostError));
    await expect(open()).rejects.toThrow("No route to host");
    fs.rmSync(join(root, "down"));
    put("user", "");
    put("stand-ins/sudo", "#!/bin/sh\necho 'ann is not in the sudoers file.' >&2; exit 1");
    await expect(open()).rejects.toThrow(/cannot become root.*sudoers/);
  });

  test("gives up a login that hangs, and a script that does", async () => {
    const options = {
      host: "db1",
      variables: variables(),
      clock: new SystemClock(),
      holder: "",
      runDirectory: root,
    };
    const hanging = RootShell.open({
      ...options,
      words: ["sleep", "60"],
      loginMs: 100,
      passwordFor: () => Promise.resolve(""),
    });
    await expect(hanging).rejects.toThrow("no answer within");
    await expect((await open()).run(["sleep", "60"], { limitMs: 1000 })).rejects.toThrow(
      "has not finished",
    );
  });

  test("refuses a second operator by the first one's name, until the first has gone", async () => {
    const first = await open();
    await expect(open()).rejects.toThrow(`process ${process.pid}, since`);
    first.close();
    await open();
  });

  test("finishes a script after its connection is lost, and holds the lock until then", async () => {
    put("stand-ins/ssh", '#!/bin/bash\necho $$ >"$ROOT/pid"; exec 3<&0; sh <&3 & wait');
    const script = 'kill "$(cat "$ROOT/pid")"; sleep 0.5; echo done >"$ROOT/end"';
    await expect((await open()).run(["sh", "-c", script])).rejects.toEqual(
      expect.any(MachineLostError),
    );
    await open();
    expect(read("end")).toBe("done\n");
  });

  test("replaces files for the service's group alone, keeps the former ones, and owes a restart", async () => {
    put("etc/dkv/dkv.conf", "former\r\n");
    put("etc/dkv/gone", "gone");
    const folder = folderWith({ "dkv.conf": "port 1\n", [AWKWARD]: "\0\n", empty: "" });
    const service = folder.service("node")!;
    const session = await open();
    const files = new Map<string, Buffer | undefined>([...folder.files, ["gone", undefined]]);
    const kept = await session.updateFiles({
      files,
      applied: new Map([[AWKWARD, "1"]]),
      owed: new Map([["dkv", "restart"]]),
    });
    expect([read(`${kept}/dkv.conf`), read(`${kept}/gone`)]).toEqual(["former\r\n", "gone"]);
    expect(
      [`${root}/etc/dkv/dkv.conf`, kept!].map((path) => fs.statSync(path).mode & 0o777),
    ).toEqual([0o640, 0o700]);
    const state = await session.observe(folder);
    expect([state.files, state.applied.get(AWKWARD), state.services.get("dkv")!.owed]).toEqual([
      folder.files,
      "1",
      "restart",
    ]);
    await session.settle(service);
    expect((await session.observeService(folder, service)).owed).toBe("restart");
    await session.control("restart", service);
    expect(await session.observeService(folder, service)).toMatchObject({
      activity: "running",
      owed: "check",
    });
  });

  test("reads the data's format, and moves the data aside", async () => {
    const folder = folderWith({ "dkv.conf": "dir '/srv/a $b'\n" });
    const service = folder.service("node")!;
    put("srv/a $b/IDENTITY", '{"format":11,"directoryId":"1"}\n');
    const session = await open();
    expect(await session.observeService(folder, service)).toMatchObject({
      hasData: true,
      format: 11,
    });
    expect(read(`${await session.moveDataAside(service)}/IDENTITY`)).toContain("11");
    expect([
      (await session.observeService(folder, service)).hasData,
      await session.moveDataAside(service),
    ]).toEqual([false, undefined]);
  });

  test("gives a stopped ZooKeeper server no role, though another one answers at its port", async () => {
    const data = (socket: Bun.Socket) => void socket.end("Mode: follower\n");
    using other = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data } });
    const settings = `dataDir=.\nclientPort=${other.port}\n`;
    put("etc/dkv-zookeeper/zoo.cfg", settings);
    const folder = folderWith({ "zoo.cfg": settings, myid: "1" });
    const session = await open();
    const role = async () => (await session.observeService(folder, folder.services[0]!)).role;
    expect(await role()).toBeUndefined();
    put("main", `${process.pid}`);
    expect(await role()).toBe("follower");
  });

  test("gives an emptied ZooKeeper server its role only after the guard has restarted it", async () => {
    const data = (socket: Bun.Socket) => void socket.end("Mode: follower\n");
    using server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data } });
    const settings = `dataDir=.\nclientPort=${server.port}\nserver.2=127.0.0.1:1:${server.port}\n`;
    put("etc/dkv-zookeeper/zoo.cfg", settings);
    put("var/lib/dkv-zookeeper/myid", "1");
    put("stand-ins/java", '#!/bin/sh\necho start >>"$ROOT/starts"; exec sleep 60');
    put("starts", "");
    const program = join(import.meta.dirname, "../../../deploy/debian/zookeeper");
    await using guard = Bun.spawn([program, join(root, "etc/dkv-zookeeper/zoo.cfg")], {
      cwd: join(root, "var/lib/dkv-zookeeper"),
      env: variables(),
    });
    put("main", `${guard.pid}`);
    const folder = folderWith({ "zoo.cfg": settings, myid: "1" });
    const session = await open();
    const roleAfter = async (starts: string) => {
      await makeUntil(10_000)("the server starts", async () => read("starts") === starts);
      return (await session.observeService(folder, folder.services[0]!)).role;
    };
    expect(await roleAfter("start\n")).toBeUndefined();
    put("var/lib/dkv-zookeeper/version-2/snapshot.1", "");
    put("var/lib/dkv-zookeeper/version-2/currentEpoch", "2");
    expect(await roleAfter("start\nstart\n")).toBe("follower");
  });

  test("has a package judge the settings, before it is installed", async () => {
    const debian = await readPackage(
      writePackage(join(root, "old.deb"), "0.14.0", { [PROGRAM]: OLD_PROGRAM }),
      new LocalSystem(),
    );
    const session = await open();
    expect(await session.checkFiles(folderWith({ "dkv.conf": "port 1\n" }), debian)).toEqual([]);
    const findings = await session.checkFiles(
      folderWith({ "dkv.conf": "port 1\nlater 2\n" }),
      debian,
    );
    expect(findings).toMatchObject([
      { weight: "critical", title: expect.stringMatching(/^cluster\/db1\/dkv.conf:2: /) },
    ]);
    expect(fs.readdirSync(join(root, "usr/bin"))).toEqual([]);
  });

  test("uploads a package whole if two calls need it at once", async () => {
    const path = writePackage(join(root, "old.deb"), "0.14.0", { [PROGRAM]: OLD_PROGRAM });
    const debian = await readPackage(path, new LocalSystem());
    const session = await open();
    const check = () => session.checkFiles(folderWith({ "dkv.conf": "port 1\n" }), debian);
    expect(await Promise.all([check(), check()])).toEqual([[], []]);
  });

  test("makes the backup's folder, or says why it cannot", async () => {
    const session = await open();
    await expect(session.prepareBackup("/var/backups/dkv/main")).rejects.toThrow(
      "Mount the file system",
    );
    put("var/backups/dkv/.keep", "");
    await session.prepareBackup("/var/backups/dkv/main");
    expect(fs.readdirSync(join(root, "var/backups/dkv/main"))).toEqual([]);
    for (const name of ["setpriv", "chown"]) put(`stand-ins/${name}`, "#!/bin/sh\nexit 1");
    await expect(session.prepareBackup("/var/backups/dkv/other")).rejects.toThrow(
      /root_squash|same ids/,
    );
  });
});

test("cluster install --update says whether it has changed the machine, and restarts only what has changed", async () => {
  const run = async (...words: string[]) => {
    output = [];
    put("calls", "");
    const status = await runTool(["cluster", ...words], environmentOf());
    const stopped = read("calls").match(/(?<=^systemctl stop ).*/gm) ?? [];
    return { status, last: output.join("").trim().split("\n").at(-1)!.split(/[.:]/)[0], stopped };
  };
  const out = join(root, "cluster");
  const debian = writePackage(join(root, "dkv.deb"), "0.14.0", { [PROGRAM]: OLD_PROGRAM });
  await run("init", "db1", "db2", "db3", "--out", out);
  const update = (...more: string[]) => run("install", "--update", join(out, "db1"), ...more);
  expect(await update("--package", debian)).toEqual({ status: 0, last: "Changed", stopped: [] });
  expect(await update("--package", debian)).toEqual({ status: 0, last: "Unchanged", stopped: [] });
  fs.appendFileSync(join(out, "db1/dkv.conf"), "maxclients 500");
  expect(await update("--dry-run")).toEqual({ status: 0, last: "Unchanged", stopped: [] });
  expect(await update()).toEqual({ status: 0, last: "Changed", stopped: ["dkv"] });
  expect(read("etc/dkv/dkv.conf")).toEndWith("maxclients 500\n");
  expect((await run("install", "--update", join(out, "db2"))).status).toBe(2);
});
