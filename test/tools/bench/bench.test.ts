/** `dkv bench` touches only keys that it has made, and deletes them. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { toolEnvironment } from "../../../src/app/tool-environment.ts";
import { runTool } from "../../../src/tools/run-tool.ts";
import { run } from "../../migration/export/export-support.ts";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { until } from "../../support/dkv-cluster.ts";

let dkv: StartingNode;
let interrupt: () => void;

beforeAll(async () => {
  dkv = await new StartingNode(imageOf({})).start();
});
beforeEach(() => run(dkv.port, "FLUSHALL", "MSET key:0 mine counter:key:0 7", "CONFIG RESETSTAT"));
afterAll(() => dkv.stop());

/** Resolves to the exit status, a space, and the errors. */
async function bench(line: string): Promise<string> {
  let errors = "";
  const status = await runTool(["bench", "-p", `${dkv.port}`, "-c", "2", ...line.split(" ")], {
    ...toolEnvironment({ command: "dkv", variables: {}, random: Math.random }),
    stdout: { write() {} },
    stderr: { write: (text) => (errors += text) },
    onStop(action) {
      interrupt = action;
      return () => undefined;
    },
  });
  return `${status} ${errors}`;
}

const expectOnlyMine = async () =>
  expect(await run(dkv.port, "DBSIZE", "MGET key:0 counter:key:0")).toEqual([2, ["mine", "7"]]);

test.each(["-r 1 -n 20 -t del,set,incr,setex", "-r 3000 -n 3000 -P 100 -t set,incr"])(
  "bench %s leaves the keys as they were",
  async (line) => {
    expect(await bench(line)).toBe("0 ");
    await expectOnlyMine();
  },
);

test("bench cleans up after Ctrl-C", async () => {
  const ended = bench("-n 1000000000");
  await until("it writes", async () => Number(await run(dkv.port, "DBSIZE")) > 10);
  interrupt();
  expect(await ended).toStartWith("1 dkv: interrupted");
  await expectOnlyMine();
});

test("a test of GET alone finds keys, and --keep leaves them", async () => {
  const [, prefix] = /^0 dkv: the keys (\S+) are kept/.exec(
    await bench("-r 1 -n 9 -t get --keep"),
  )!;
  expect(await run(dkv.port, `KEYS ${prefix}`, "INFO stats")).toEqual([
    [expect.stringMatching(/^dkv-bench:/)],
    expect.stringContaining("keyspace_hits:9\r"),
  ]);
});

test("bench names the keys that it cannot delete", async () => {
  await run(dkv.port, "ACL SETUSER u on >p ~* +@all -del");
  expect(await bench("-n 5 --user u -a p")).toMatch(/^1 .*delete the keys dkv-bench:\w+:\*/s);
});
