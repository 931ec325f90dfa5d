/** No file that a server or a tool writes gives data or passwords to other users of the machine, whatever the umask. */
import { afterAll, expect, test } from "bun:test";
import { chmodSync, lstatSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { askAll } from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { startServer } from "../support/server-process.ts";

const folder = mkdtempSync(join(tmpdir(), "dkv-modes-"));
const OPEN_DKV = ["sh", "-c", 'umask 000; exec "$@"', "sh", ...DKV];
const pathOf = (name: string) => join(folder, name);

afterAll(() => rmSync(folder, { recursive: true }));

/** Returns the modes of the files that more than their owner may use. */
function sharedFiles(): Record<string, string> {
  const modes = readdirSync(folder, { recursive: true, encoding: "utf8" }).map(
    (name) => [name, lstatSync(pathOf(name)).mode & 0o777] as const,
  );
  return Object.fromEntries(
    modes
      .filter(([, mode]) => (mode & 0o077) !== 0)
      .map(([name, mode]) => [name, mode.toString(8)]),
  );
}

test("data, backups, exports, the log and rewritten files are closed to other users", async () => {
  for (const [name, text] of Object.entries({ "dkv.conf": "", "users.acl": "user app on\n" })) {
    writeFileSync(pathOf(name), text);
    chmodSync(pathOf(name), 0o644);
  }
  const paths = {
    dir: "data",
    aclfile: "users.acl",
    logfile: "log",
    pidfile: "pid",
    "backup-to": "backup",
    unixsocket: "socket",
  };
  const server = await startServer((port) => [
    ...[...OPEN_DKV, pathOf("dkv.conf"), "--port", `${port}`, "--maxmemory", "256mb"],
    ...["--bgsave-rdb", "yes", "--unixsocketperm", "700"],
    ...Object.entries(paths).flatMap(([name, path]) => [`--${name}`, pathOf(path)]),
  ]);
  const run = async (...lines: string[]) =>
    expect(
      await askAll(
        server.port,
        lines.map((line) => line.split(" ")),
      ),
    ).toEqual(lines.map(() => "OK"));
  try {
    await run("SET key value", "SAVE", "CONFIG SET timeout 9", "CONFIG REWRITE");
    expect(sharedFiles()).toEqual({
      "dkv.conf": "644",
      "users.acl": "644",
      log: "640",
      pid: "644",
    });
    await run("CONFIG SET requirepass word", "CONFIG REWRITE", "ACL SAVE");
  } finally {
    await server.stop();
  }
  for (const words of [
    ["export", pathOf("data"), pathOf("export.rdb")],
    ["restore", pathOf("backup"), "--dir", pathOf("new/restored")],
  ]) {
    const { exitCode, stderr } = Bun.spawnSync([...OPEN_DKV, ...words]);
    expect(exitCode, stderr.toString()).toBe(0);
  }
  expect(sharedFiles()).toMatchObject({ "dkv.conf": "640", "users.acl": "640", log: "640" });
  expect(Object.keys(sharedFiles()).filter((name) => name !== "pid")).toHaveLength(3);
});
