import { expect, setDefaultTimeout, test } from "bun:test";
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { start } from "dkv";
import { configurationText } from "../../scripts/start/configuration.ts";
import { reservePort } from "../../scripts/start/ports.ts";
import { AnsweredWrites } from "../support/answered-writes.ts";
import { askAll } from "../support/dkv-cluster.ts";
import { isRunning, listenersOf, Project, ROOT } from "./project.ts";

setDefaultTimeout(180_000);

// The three parts share one parent, since each start costs a second of CPU.
test("a server ignores the project's settings, keeps answered writes through killWriter, and ends with a parent that gets kill -9", async () => {
  using project = new Project();
  const parent = await project.startParent("node");
  const asked = ["timeout", "maxclients", "databases"].map((name) => ["CONFIG", "GET", name]);
  const replies = await askAll(parent.port, asked);
  expect(replies.map((reply) => reply[1])).toEqual(["0", "10000", "16"]);
  expect(listenersOf(parent.pids[0])).toEqual(["127.0.0.1"]);

  const writes = new AnsweredWrites();
  writes.start([parent]);
  const pids = await writes
    .untilMore(20)
    .then(parent.killWriter)
    .finally(() => writes.stop());
  expect([isRunning(parent.pids[0]), isRunning(pids[0])]).toEqual([false, true]);
  await writes.expectAll(parent);

  parent.child.kill("SIGKILL");
  await project.expectNothingLeft(pids);
});

test.each([
  [3, "takes an object"],
  [{ node: 3 }, "has no option 'node'"],
  [{ nodes: 2 }, "'nodes' must be 1 or 3"],
  [{ password: 1 }, "'password' must be a string"],
  [{ directives: ["maxmemory"] }, "'directives' must be an object"],
  [{ directives: { timeout: null } }, "'timeout' must be a string, a number"],
  [{ directives: new Map() }, "'directives' must be an object"],
  [{ directives: { PORT: 1 } }, "does not take the directive 'port'"],
])("start refuses %j", async (options, message) => {
  await expect(start(options)).rejects.toThrow(message);
});

test.each(["dir", "bind", "http-bind", "daemonize", "include", "zookeeper"])(
  "configurationText refuses %s, which would take a node out of the supervisor's hands",
  (name) => expect(() => configurationText([], [[name, "x"]])).toThrow(`directive '${name}'`),
);

test("configurationText keeps a value one argument, unless its directive takes a list", () => {
  const text = configurationText(
    [["maxmemory", "1gb"]],
    [
      ["requirepass", "a b\nport 1"],
      ["user", "ann on\nnopass"],
      ["latency-tracking-info-percentiles", "50 99"],
      ["save", ""],
    ],
  );
  expect(text.split("\n")).toEqual([
    "maxmemory 1gb",
    'requirepass "a b\\nport 1"',
    "user ann on nopass",
    "latency-tracking-info-percentiles 50 99",
    'save ""',
    "",
  ]);
});

test("locateBun finds the platform's package in pnpm's layout, where bun's install script has not run", async () => {
  using project = new Project();
  const own = join(project.folder, "store/dkv/node_modules");
  const bun = join(project.folder, "store/bun/node_modules");
  const program = join(bun, "@oven/bun-any/bin/bun");
  for (const name of ["package.json", "scripts/locate-bun.cjs"])
    fs.cpSync(join(ROOT, name), join(own, "dkv", name));
  for (const folder of [dirname(program), join(bun, "bun")])
    fs.mkdirSync(folder, { recursive: true });
  fs.writeFileSync(program, `#!/bin/sh\necho ${Bun.version}\n`);
  fs.writeFileSync(join(bun, "bun/package.json"), "{}");
  fs.symlinkSync(join(bun, "bun"), join(own, "bun"));
  const locate = `console.log(require("${own}/dkv/scripts/locate-bun.cjs").locateBun({}))`;
  expect((await project.run("node", locate)).stdout).toBe(`${fs.realpathSync(program)}\n`);
});

test("reservePort passes over ports that are reserved or listened on", async () => {
  const first = await reservePort(0.5);
  const second = await reservePort(0.5);
  expect(second).toBeGreaterThan(first);
  using listener = Bun.listen({ hostname: "127.0.0.1", port: second + 1, socket: { data() {} } });
  expect(await reservePort(0.5)).toBeGreaterThan(listener.port);
});
