/** `repair` as a process, on a directory that dkv 0.2.0 has poisoned. */
import { afterAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { DirectoryLock } from "../../../src/base/disk/directory-lock.ts";
import { DKV } from "../../support/dkv-program.ts";
import { snapshot } from "./check-support.ts";

/** The files after SET kept yes, GEOADD places 13 38 a, GEORADIUS … STORE with a key of 70,000 bytes, and SET later no. */
const FILES: Record<string, string> = JSON.parse(
  fs.readFileSync(path.join(import.meta.dirname, "poisoned-directory.json"), "utf8"),
);

const root = fs.mkdtempSync(path.join(os.tmpdir(), "dkv-repair-"));
afterAll(() => fs.rmSync(root, { recursive: true }));

function run(...argv: string[]) {
  const env = { ...process.env, DKV_COMMAND: "dkv" };
  const child = Bun.spawnSync([...DKV, ...argv], { env, timeout: 60_000 });
  return { status: child.exitCode, text: `${child.stdout}${child.stderr}` };
}

test("repair gets past the frame that the failed start and check name", () => {
  const directory = path.join(root, "data dir");
  for (const [name, packed] of Object.entries(FILES)) {
    fs.mkdirSync(path.dirname(path.join(directory, name)), { recursive: true });
    fs.writeFileSync(path.join(directory, name), Bun.gunzipSync(Buffer.from(packed, "base64")));
  }
  const named = expect.stringContaining(`dkv repair '${directory}' --cut-at 3`);
  const socket = path.join(root, "socket");
  const start = run(
    "--dir",
    directory,
    "--bind",
    "127.0.0.1",
    "--port",
    "0",
    "--unixsocket",
    socket,
  );
  expect(start).toEqual({ status: 1, text: named });
  expect(run("check", directory)).toEqual({ status: 1, text: named });

  const before = snapshot(directory);
  const listed = run("repair", directory);
  expect(listed).toEqual({ status: 1, text: named });
  expect(listed.text).toMatch(/frames 3 to 4: 2 records.*\(70,000 bytes\)\n {2}db 0 {3}"later"\n/s);
  expect(listed.text).toMatch(/written from 2026-12-26 04:\d\d:\d\d to .* UTC/);
  expect(snapshot(directory)).toEqual(before);

  const lock = DirectoryLock.acquire(directory);
  const refused = run("repair", directory, "--yes");
  lock.release();
  expect(refused).toEqual({ status: 2, text: expect.stringContaining("is in use") });

  expect(run("repair", directory, "--cut-at", "3", "--yes").status).toBe(0);
  expect(fs.readdirSync(path.join(directory, "wal.cut"))).toHaveLength(1);
  const checked = run("check", directory, "--json");
  expect(JSON.parse(checked.text)).toMatchObject({
    outcome: "clean",
    notes: [],
    keys: { total: 2 },
  });
}, 120_000);
