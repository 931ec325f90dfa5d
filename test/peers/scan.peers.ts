/** `import --scan` from each peer, under random writes, as a user who may run neither PSYNC nor CONFIG. */
import { afterEach, describe, expect, setDefaultTimeout, test } from "bun:test";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { RandomWrites } from "../support/random-writes.ts";
import { RunningImport } from "../support/running-import.ts";
import { StaticCluster } from "../support/static-cluster.ts";
import { expectEqual } from "../support/verify.ts";
import { PEERS, type Peer, startPeer } from "./peers.ts";
import { askPort, startPeerCluster } from "./redis-cluster.ts";

setDefaultTimeout(120_000);

const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const WIDE = ["FLUSHALL", "FLUSHDB", "SWAPDB"];
const FOLLOWING = "all keys are copied";
const endings: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of endings.splice(0).reverse()) await end();
});

async function startDkv(): Promise<number> {
  const dkv = await ManagedDkv.start(["--maxmemory", "256mb", "--loglevel", "warning"]);
  endings.push(() => dkv.dispose());
  return dkv.port;
}

async function startSource(peer: Peer, ...flags: string[]): Promise<number> {
  const server = await startPeer(peer, flags);
  endings.push(() => server.stop());
  return server.port;
}

/** Returns the URL of a user with the rights that docs/import.md names, less `denied`. */
async function restrictedUrl(ports: readonly number[], ...denied: string[]): Promise<string> {
  const rights = "~* &* +@read +@connection +@transaction +info +time +function|list +psubscribe";
  const rules = [...rights.split(" "), "+cluster|slots", "+cluster|keyslot", ...denied];
  for (const port of ports)
    expect(await askPort(port, "ACL", "SETUSER", "scanner", "on", ">pw", ...rules)).toBe("OK");
  return `redis://scanner:pw@127.0.0.1:${ports[0]}`;
}

async function loadOn(port: number, without: readonly string[] = []): Promise<RandomWrites> {
  const load = await RandomWrites.open(port, { seed: SEED, families: 4, without });
  endings.push(() => load.close());
  return load;
}

function follow(url: string, port: number): RunningImport {
  const running = new RunningImport(url, "-p", port, "--scan", "--follow");
  endings.push(() => running.result("SIGTERM"));
  return running;
}

describe.each([...PEERS])(`$name, seed ${SEED}`, (peer) => {
  test("tracking: equal through flushes, a lost connection and a restart of the tool", async () => {
    const [source, target] = [await startSource(peer), await startDkv()];
    const url = await restrictedUrl([source], "-psubscribe");
    const load = await loadOn(source);
    await load.run(3000);
    load.start(500);
    const first = follow(url, target);
    await first.says(FOLLOWING);
    await askPort(source, "CLIENT", "KILL", "USER", "scanner");
    await first.says("all keys will be copied again");
    expect(await first.result("SIGTERM")).toMatch(/^1: .*The same command continues/s);
    await load.run(1000);
    const second = follow(url, target);
    await second.says(FOLLOWING);
    await load.run(3000);
    await load.stop();
    expect(await second.result("SIGINT")).toMatch(/^0: /);
    await expectEqual(source, target, "--strict");
  });

  // Without flushes no second pass repairs a missed report.
  test.each([
    ["tracking", ["-psubscribe"]],
    ["key events", ["-client|tracking", "+config|get", "-memory"]],
  ])("%s alone bring every change", async (_, rules) => {
    const source = await startSource(peer, "--notify-keyspace-events", rules[1] ? "KA" : "");
    const target = await startDkv();
    const load = await loadOn(source, WIDE);
    await load.run(2000);
    load.start(500);
    const running = follow(await restrictedUrl([source], ...rules), target);
    await running.says(FOLLOWING);
    await load.run(6000);
    await load.stop();
    const result = await running.result("SIGINT");
    expect(result).toMatch(/^0: /);
    expect(result).not.toContain("all keys again");
    await expectEqual(source, target, "--strict");
  });

  test("a cluster of three arrives in a dkv of two sets", async () => {
    const source = await startPeerCluster(peer, 3);
    endings.push(() => source.stop());
    const target = await StaticCluster.start({ sets: [1, 1] });
    endings.push(() => target.stop());
    const load = await loadOn(source.ports[0]!);
    await load.run(2000);
    load.start(500);
    const running = follow(await restrictedUrl(source.ports), target.members[0]!.port);
    await running.says(FOLLOWING);
    await load.run(3000);
    await load.stop();
    expect(await running.result("SIGINT")).toMatch(/^0: /);
    await expectEqual(source.ports[0]!, target.members[1]!.port, "--strict");
  });

  test.if(!peer.isValkey && 100 * peer.major + peer.minor >= 808)(
    "an array stops it, unless skipped",
    async () => {
      const [source, target] = [await startSource(peer), await startDkv()];
      await askPort(source, "ARSET", "array", "0", "a");
      await askPort(source, "SET", "plain", "v");
      const words = [`redis://127.0.0.1:${source}`, "-p", target, "--scan", "--replace"];
      expect(await new RunningImport(...words).result()).toMatch(/^1: .*"array".*--skip arrays/s);
      const skipping = await new RunningImport(...words, "--skip", "arrays").result();
      expect(skipping).toMatch(/^0: Imported 1 key .*Skipped: arrays \(1\)/s);
    },
  );
});
