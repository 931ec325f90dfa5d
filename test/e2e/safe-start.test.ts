/** What only a real process shows of a start: its directory, and its line in the list of processes. */
import { afterAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { freePort } from "../support/ports.ts";
import { LOOPBACK, startServer } from "../support/server-process.ts";
import { runTool } from "../support/tool.ts";

const root = fs.mkdtempSync(join(tmpdir(), "dkv-safe-start-"));
afterAll(() => fs.rmSync(root, { recursive: true }));

const QUIET = ["--loglevel", "nothing"];

test("a dir that a file names has to exist, and that of a flag is created", async () => {
  const [file, directory] = [join(root, "dkv.conf"), join(root, "volume/dkv")];
  fs.writeFileSync(file, `dir ${directory}\n`);
  for (const words of [[file], ["--include", file]]) {
    const { status, stderr } = await runTool([...words, "--port", `${freePort()}`, ...LOOPBACK]);
    expect([status, stderr]).toEqual([1, expect.stringContaining(`(${file}:1) does not exist`)]);
    expect(fs.existsSync(join(root, "volume"))).toBe(false);
  }
  for (const flags of [["--dir", directory], []]) {
    const start = (port: number) => [...DKV, file, ...flags, "--port", `${port}`, ...QUIET];
    await (await startServer(start)).stop();
  }
});

test("a server with zookeeper, but without cluster-enabled, does not start", async () => {
  const flags = ["--port", `${freePort()}`, ...LOOPBACK, "--dir", join(root, "alone")];
  const { status, stderr } = await runTool([...flags, "--zookeeper", `127.0.0.1:${freePort()}`]);
  expect([status, stderr]).toEqual([1, expect.stringContaining("would have no replicas")]);
});

/** Returns the command lines of a process and of its children. */
function linesOf(pid: number): string[] {
  const children = fs.readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").match(/\d+/g);
  const line = fs.readFileSync(`/proc/${pid}/cmdline`, "utf8").replaceAll("\0", " ").trim();
  return [line, ...(children ?? []).flatMap((child) => linesOf(Number(child)))];
}

test.each([
  ["the program", DKV],
  ["bin/dkv", [join(import.meta.dirname, "../../bin/dkv")]],
])("the list of processes shows no password of a server or a tool of %s", async (_, program) => {
  const port = `${freePort()}`;
  const flags = ["--port", port, ...LOOPBACK, "--dir", join(root, port), ...QUIET];
  const ask = async (...words: string[]) =>
    (await runTool(["cli", "-p", port, "-a", "Tr0ubador", ...words])).stdout;
  const children = [Bun.spawn([...program, ...flags, "--requirepass", "Tr0ubador", "--hz", "1"])];
  try {
    await until("the start", async () =>
      (await ask("CONFIG", "GET", "requirepass")).includes("Tr0ubador"),
    );
    children.push(Bun.spawn([...program, "cli", "-p", port, "-aTr0ubador", "BLPOP", "a", "0"]));
    await until("the tool", async () =>
      (await ask("INFO", "clients")).includes("blocked_clients:1"),
    );
    const [server, tool] = children.map(({ pid }) => linesOf(pid));
    expect([server!.at(-1), tool!.at(-1)]).toEqual([
      expect.stringMatching(/--loglevel nothing$/),
      expect.stringMatching(`cli -p ${port}$`),
    ]);
    expect([server, tool].join()).not.toContain("ubador");
  } finally {
    for (const child of children) child.kill();
    await Promise.all(children.map(({ exited }) => exited));
  }
});
