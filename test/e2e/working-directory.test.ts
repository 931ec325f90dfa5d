/** No way of starting dkv reads the files that Bun would load from the working directory, such as an application's. */
import { afterAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../support/dkv-process.ts";
import { runCommand } from "../support/managed-dkv.ts";

const ROOT = join(import.meta.dir, "../..");
const read = (name: string) => fs.readFileSync(join(ROOT, name), "utf8");
const TIMEOUT_MS = 120_000;

const application = fs.mkdtempSync(join(tmpdir(), "dkv-application-"));
afterAll(() => fs.rmSync(application, { recursive: true }));
const FILES = {
  ".env": "DKV_TIMEOUT=77\n",
  "bunfig.toml": 'preload = ["./preload.js"]\n',
  "preload.js": 'process.env.DKV_MAXCLIENTS = "77";\n',
  "tsconfig.json": '{ "compilerOptions": { "useDefineForClassFields": false } }',
  "show.ts": `class Shape { field: unknown; }
    console.log(process.env.DKV_TIMEOUT, process.env.DKV_MAXCLIENTS, Object.keys(new Shape()).join());`,
};
for (const [name, text] of Object.entries(FILES)) fs.writeFileSync(join(application, name), text);

const runThere = (...words: string[]) => runCommand(["env", "-C", application, ...words]);
const optionsIn = (words: readonly string[]) =>
  words.slice(
    1,
    words.findIndex((word) => word.endsWith("src/main.ts")),
  );

test("Bun by itself loads .env, bunfig.toml and tsconfig.json", async () => {
  expect((await runThere(process.execPath, "show.ts")).stdout).toBe("77 77 \n");
});

const unit = /^ExecStart=(.+)$/m.exec(read("deploy/systemd/dkv.service"))![1]!.split(" ");
const image = /exec (bun .+)$/m.exec(read("docker/entrypoint.sh"))![1]!.split(" ");

test.each([
  ["scripts/bun.mjs", ["node", join(ROOT, "scripts/bun.mjs")]],
  ["the unit", [process.execPath, ...optionsIn(unit)]],
  ["the image", [process.execPath, ...optionsIn(image)]],
])("%s loads none of them", async (_, words) => {
  const { stdout, stderr } = await runThere(...words, "show.ts");
  expect([stdout, stderr]).toEqual(["undefined undefined field\n", ""]);
});

test("the launcher, the unit and the image turn off the runtime's timer for collections", async () => {
  const name = "BUN_GC_TIMER_DISABLE";
  const launcher = ["env", "-u", name, "node", join(ROOT, "scripts/bun.mjs")];
  expect((await runCommand([...launcher, "-p", `process.env.${name}`])).stdout).toBe("1\n");
  expect(read("deploy/systemd/dkv.service")).toContain(` ${name}=1`);
  expect(read("Dockerfile")).toContain(` ${name}=1`);
});

test(
  "bin/dkv keeps its settings, also in the process that daemonize starts",
  async () => {
    const dkv = join(ROOT, "bin/dkv");
    const port = `${freePort()}`;
    const own = ["--bind", "127.0.0.1", "--port", port, "--maxmemory", "256mb"];
    const started = await runThere(dkv, ...own, "--daemonize", "yes", "--pidfile", "pid");
    expect(started).toMatchObject({ exitCode: 0, stderr: "" });
    try {
      const get = async (name: string) =>
        (await runThere(dkv, "cli", "-p", port, "CONFIG", "GET", name)).stdout;
      expect(await get("timeout")).toBe("timeout\n0\n");
      expect(await get("maxclients")).toBe("maxclients\n10000\n");
    } finally {
      process.kill(Number(fs.readFileSync(join(application, "pid"), "utf8")), "SIGKILL");
    }
  },
  TIMEOUT_MS,
);
