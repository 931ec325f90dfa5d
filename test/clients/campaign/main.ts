/** `npm run test:clients`: Java and Go libraries on a healthy cluster, and through a kill of a primary. docs/clients.md has the results. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  type ClusterProcess,
  DkvCluster,
  type DkvClusterOptions,
  until,
} from "../../support/dkv-cluster.ts";
import { buildDrivers, Driver, type DriverProgram } from "./drivers.ts";
import { writeAfterHandover } from "./handover.ts";
import { LibraryClient } from "./library-client.ts";

const SET = { nodesPerSet: 3, writeQuorum: 2 };
const CLUSTERS: Readonly<Record<string, DkvClusterOptions>> = {
  plain: { ...SET, sets: 1, hasSentinel: true, flags: ["--cluster-mode", "plain"] },
  crc32: { ...SET, sets: 2 },
  crc16: { ...SET, sets: 2, slotHash: "crc16" },
};
const HANDOVER = "handover";
const PARTS = [...Object.keys(CLUSTERS), HANDOVER];
const ABSENT_KEY = "absent";
const HEALTHY_ROUNDS = 6;
const PAUSE_MS = 200;
const TUNED_MS_MAX = 5000;
/** A client that does not work again by then is given up. */
const WATCH_MS = 20_000;
const USAGE = `usage: npm run test:clients [-- ${PARTS.join("|")} …]

The part ${HANDOVER} needs haproxy, the others JDK 25, Maven 3.10 and Go 1.27.
Ends with 1 after an error on a healthy cluster, a lost write or a stale read, or if a
client with the manual's settings does not work again within ${TUNED_MS_MAX / 1000} s.`;

/** Returns the ports that a client is given, by its way to connect. A client for one server gets a node that survives. */
function waysOf({ nodes }: DkvCluster, survivor: ClusterProcess): Record<string, number[]> {
  if (!survivor.hasSentinel) return { cluster: nodes.map(({ port }) => port) };
  return { single: [survivor.port], sentinel: nodes.map(({ sentinelPort }) => sentinelPort) };
}

async function useHealthy(client: LibraryClient, ports: readonly number[]): Promise<void> {
  try {
    await client.open(ports);
    for (let round = 0; round < HEALTHY_ROUNDS; round++) await client.work(round);
    await client.exchangeMessage();
  } catch (error) {
    client.faults.add(`while healthy: ${error}`);
  }
}

function printLine(name: string, ms: number, error = ""): void {
  const time = ms === Infinity ? `over ${WATCH_MS / 1000}` : (ms / 1000).toFixed(1);
  console.log(`  ${name.padEnd(28)}${time.padStart(7)} s  ${error.slice(0, 140)}`);
}

/** Kills the node under load. Returns for each client the time until a round that began after the kill had ended without an error. */
async function killUnder(
  clients: readonly LibraryClient[],
  victim: ClusterProcess,
  survivor: ClusterProcess,
) {
  const outcomes = clients.map((client) => ({ client, ms: Infinity, lastError: "" }));
  let killedMs = Infinity;
  let isOver = false;
  const loads = outcomes.map(async (outcome) => {
    outcome.client.isExact = false;
    while (!isOver && outcome.ms === Infinity) {
      const isAfterKill = performance.now() > killedMs;
      try {
        await outcome.client.work();
        if (isAfterKill) outcome.ms = performance.now() - killedMs;
      } catch (error) {
        outcome.lastError = (error as Error).message;
        await Bun.sleep(PAUSE_MS);
      }
    }
  });
  await Bun.sleep(PAUSE_MS);
  await victim.kill();
  killedMs = performance.now();
  await until(
    "the set serves again",
    async () => (await readAll(survivor, [ABSENT_KEY]))[0] === null,
  );
  printLine("dkv itself", performance.now() - killedMs);
  await Promise.race([Promise.all(loads), Bun.sleep(WATCH_MS)]);
  isOver = true;
  return outcomes;
}

async function readAll(node: ClusterProcess, keys: readonly string[]): Promise<unknown[]> {
  const naming = ["CLIENT", "SETINFO", "LIB-NAME", "audit"];
  return (await node.pipeline([naming, ...keys.map((key) => ["GET", key])])).slice(1);
}

/** Prints a line for each client, and returns the clients. */
async function runOn(cluster: DkvCluster, drivers: ReadonlyMap<DriverProgram, Driver>) {
  for (const node of cluster.nodes)
    await until("all replicas follow", async () =>
      /master|connected/.test(`${await node.ask("ROLE")}`),
    );
  const victim = await cluster.writerOf(ABSENT_KEY);
  const survivor = cluster.nodes.find((node) => node !== victim)!;
  const clients: LibraryClient[] = [];
  const libraries = [...drivers].flatMap(([program, driver]) =>
    program.libraries.map((library) => ({ library, driver })),
  );
  // For one server, the manual's settings are the defaults.
  for (const [way, ports] of Object.entries(waysOf(cluster, survivor)))
    for (const isTuned of way === "single" ? [true] : [false, true]) {
      const added = libraries.map(
        ({ library, driver }) => new LibraryClient(driver, library, way, isTuned),
      );
      await Promise.all(added.map((client) => useHealthy(client, ports)));
      clients.push(...added);
    }
  for (const { client, ms, lastError } of await killUnder(clients, victim, survivor)) {
    await client.audit((keys) => readAll(survivor, keys));
    if (client.isTuned && ms > TUNED_MS_MAX) client.faults.add("it works again too late");
    printLine(client.name, ms, lastError);
    for (const fault of client.faults) console.log(`    FAULT ${fault.slice(0, 500)}`);
  }
  return clients;
}

const names = process.argv.slice(2);
if (!names.every((name) => PARTS.includes(name))) {
  console.log(USAGE);
  process.exit(names.includes("--help") ? 0 : 2);
}
const output = mkdtempSync(join(tmpdir(), "dkv-clients-"));
process.on("exit", () => rmSync(output, { recursive: true }));
let running: DkvCluster | undefined;
// The drivers end with their input.
for (const signal of ["SIGINT", "SIGTERM"])
  process.on(signal, () => void Promise.resolve(running?.stop()).finally(() => process.exit(1)));
const wanted = names.length > 0 ? names : PARTS;
const clusterNames = wanted.filter((name) => name !== HANDOVER);
const programs = clusterNames.length > 0 ? buildDrivers(output) : [];
const all: LibraryClient[] = [];
for (const name of clusterNames) {
  console.log(`${name}: client, time until it works again, last error`);
  running = await DkvCluster.start(CLUSTERS[name]!);
  const drivers = new Map(programs.map((program) => [program, new Driver(program)]));
  try {
    all.push(...(await runOn(running, drivers)));
  } finally {
    for (const driver of drivers.values()) driver.stop();
    await running.stop();
  }
}
const results = all.map(({ faults }) => faults.size === 0);
if (wanted.includes(HANDOVER)) {
  console.log(`${HANDOVER}: an imitation of StackExchange.Redis, for three minutes`);
  running = await DkvCluster.start(CLUSTERS["plain"]!);
  try {
    results.push(...(await writeAfterHandover(running)));
  } finally {
    await running.stop();
  }
}
const failed = results.filter((hasPassed) => !hasPassed).length;
console.log(`${results.length - failed} passed, ${failed} failed`);
process.exit(failed > 0 ? 1 : 0);
