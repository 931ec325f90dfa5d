/** Each shared directive is set at a replica of a plain cluster of real processes, and shows its effect after a handover. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../../support/dkv-cluster.ts";
import { PlainCluster } from "../../support/plain-cluster.ts";
import { NEED_REDIS, PROBED_FLAGS, PROBES, type ProbedSet } from "./directive-probes.ts";

setDefaultTimeout(180_000);

const repository = mkdtempSync(join(tmpdir(), "dkv-probes-"));
let cluster: PlainCluster;
let set: ProbedSet;

beforeAll(async () => {
  cluster = await PlainCluster.start([...PROBED_FLAGS, "--backup-to", repository]);
  const { writer, replica } = cluster;
  const primary = cluster.nodes[2]!;
  const pairs = Object.entries(PROBES).flatMap(([name, { value }]) => [name, value]);
  expect(await replica.ask("CONFIG", "SET", ...pairs)).toBe("OK");
  const hasMembers = async (node: typeof writer) =>
    /(kind=member,state=online.*){2}/s.test(`${await node.ask("INFO", "dkv")}`);
  await until("the first primary has its members", () => hasMembers(writer));
  for (const probe of Object.values(PROBES))
    await probe.prepare?.({ primary: writer, replicas: [replica, primary] });
  expect(await writer.ask("FAILOVER", "TO", "127.0.0.1", `${primary.port}`)).toBe("OK");
  await until("the third node is the primary", () => hasMembers(primary));
  set = { primary, replicas: [writer, replica] };
});

afterAll(async () => {
  await cluster?.stop();
  rmSync(repository, { recursive: true, force: true });
});

test("FT.CONFIG SET at a replica reaches all nodes before its reply", async () => {
  for (const dialect of ["3", PROBES["search-default-dialect"]!.value]) {
    expect(await set.replicas[0]!.ask("FT.CONFIG", "SET", "DEFAULT_DIALECT", dialect)).toBe("OK");
    for (const node of cluster.nodes)
      expect(await node.ask("FT.CONFIG", "GET", "DEFAULT_DIALECT")).toEqual([
        ["DEFAULT_DIALECT", dialect],
      ]);
  }
});

for (const [name, probe] of Object.entries(PROBES))
  test.skipIf(NEED_REDIS.includes(name) && Bun.which("redis-server") === null)(
    `${name} ${probe.value} applies at the new primary`,
    async () => {
      await probe.check(set);
    },
  );
