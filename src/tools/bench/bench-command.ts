/** `bench`: a quick measure of what a server or cluster answers. For comparisons with figures to quote: docs/performance.md. */
import { Command, InvalidArgumentError } from "commander";
import { SLOT_COUNT, slotOf } from "../../base/slots/slot.ts";
import { counted, countText } from "../../base/text/figures.ts";
import { askMap, askSlotHash } from "../client/cluster-map.ts";
import {
  addConnectionOptions,
  addressesOf,
  type ConnectionFlags,
  clientOptions,
  integerArgument,
} from "../client/connection-options.ts";
import { decodeReply, type ReplyValue } from "../client/reply-value.ts";
import { openAny, RespClient, type ServerAddress } from "../client/resp-client.ts";
import { CLIENT_SLOTS_PER_SLOT } from "../client/slot-report.ts";
import type { ToolEnvironment } from "../environment.ts";
import { styleFor, textTable } from "../terminal/text-table.ts";
import { EXIT_FAILED, EXIT_OK, ToolError } from "../tool-error.ts";
import { BenchKeys } from "./bench-keys.ts";
import {
  deleteKeys,
  type LoadOptions,
  type LoadResult,
  runLoad,
  SET,
  type SlotPlaces,
  WORKLOADS,
  type Workload,
} from "./bench-load.ts";

interface BenchFlags extends ConnectionFlags {
  readonly clients: number;
  readonly requests: number;
  readonly pipeline: number;
  readonly dataSize: number;
  readonly keyspace: number;
  readonly tests: readonly string[];
  readonly json?: boolean;
  readonly keep?: boolean;
}

interface Writers {
  readonly route: SlotPlaces;
  readonly writers: readonly ServerAddress[];
}

const NAMES = WORKLOADS.map(({ name }) => name);

function testNames(text: string): string[] {
  const names = text.toLowerCase().split(",");
  const unknown = names.find((name) => !NAMES.includes(name));
  if (unknown === undefined) return names;
  throw new InvalidArgumentError(`There is no ${unknown}; there are ${NAMES.join(", ")}.`);
}

export function benchCommand(
  environment: ToolEnvironment,
  keep: (status: number) => void,
): Command {
  const { command } = environment;
  const bench = addConnectionOptions(new Command("bench"))
    .description("Sends a load to a server or cluster, and shows throughput and latency.")
    .option("-c, --clients <count>", "clients at once", integerArgument(1, 10_000), 50)
    .option("-n, --requests <count>", "commands of each test", integerArgument(1, 1e9), 100_000)
    .option(
      "-P, --pipeline <count>",
      "commands that a client sends together",
      integerArgument(1, 1000),
      1,
    )
    .option("-d, --data-size <bytes>", "length of values", integerArgument(0, 1 << 26), 64)
    .option("-r, --keyspace <count>", "different keys", integerArgument(1, 1e9), 100_000)
    .option("-t, --tests <names>", `of ${NAMES.join(", ")}`, testNames, ["set", "get"])
    .option("--keep", "leave the keys that it has written")
    .option("--json", "the figures as JSON")
    .addHelpText(
      "after",
      `
It uses only keys with a new prefix that begins with dkv-bench:, and deletes them at the end, also after Ctrl-C.
If get or del comes first, an unmeasured set makes their keys. Client and server share the machine's cores
when both run on it. In a cluster every command goes to the node that owns its slot.
Exit status: 0 done, 1 commands were answered with errors, or it was interrupted, 2 no connection or wrong arguments.

Examples:
  ${command} bench -p 7000
  ${command} bench -p 7000 -t set,get -c 50 -P 16 -n 1000000
  ${command} bench -p 7000 -d 1024 --json`,
    );
  bench.action(async () => keep(await runBench(bench.opts(), environment)));
  return bench;
}

async function runTests(
  flags: BenchFlags,
  { route, writers }: Writers,
  options: LoadOptions,
  environment: ToolEnvironment,
): Promise<LoadResult[]> {
  const connection = clientOptions(flags, environment);
  const clients = await Promise.all(
    Array.from({ length: flags.clients }, () =>
      Promise.all(writers.map((address) => RespClient.open(address, connection))),
    ),
  );
  const run = (workload: Workload) => runLoad(workload, clients, route, options, environment);
  const workloads = flags.tests.map((name) => WORKLOADS.find((each) => each.name === name)!);
  const results: LoadResult[] = [];
  try {
    if (workloads.find(({ kind }) => kind === SET.kind)?.makesKeys === false) await run(SET);
    for (const workload of workloads) results.push(await run(workload));
    return results;
  } finally {
    for (const client of clients.flat()) client.close();
  }
}

/** Looks for the primaries again, since one may have failed. Returns false if keys may be left. */
async function cleanUp(keys: BenchKeys, flags: BenchFlags, environment: ToolEnvironment) {
  const connections: RespClient[] = [];
  let problem: string;
  try {
    const { route, writers } = await findWriters(flags, environment);
    for (const address of writers)
      connections.push(await RespClient.open(address, clientOptions(flags, environment)));
    problem = await deleteKeys(keys, connections, route);
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    problem = error.message;
  } finally {
    for (const client of connections) client.close();
  }
  if (problem !== "")
    environment.stderr.write(
      `dkv: cannot clean up (${problem}): delete the keys ${keys.prefix}*\n`,
    );
  return problem === "";
}

async function runBench(flags: BenchFlags, environment: ToolEnvironment): Promise<number> {
  const { stdout, stderr, variables } = environment;
  const keys = new BenchKeys(flags.keyspace, environment.random);
  const stop = new AbortController();
  const options: LoadOptions = {
    ...{ requests: flags.requests, clients: flags.clients, pipeline: flags.pipeline },
    ...{ keys, valueBytes: flags.dataSize, signal: stop.signal },
  };
  const found = await findWriters(flags, environment);
  const { writers } = found;
  // A second signal ends the process at once.
  const release = environment.onStop(() => {
    release();
    stop.abort();
  });
  let isClean = true;
  let results: LoadResult[];
  try {
    results = await runTests(flags, found, options, environment);
  } finally {
    release();
    if (flags.keep) stderr.write(`dkv: the keys ${keys.prefix}* are kept\n`);
    else isClean = await cleanUp(keys, flags, environment);
  }
  if (stop.signal.aborted) throw new ToolError("interrupted", { exitCode: EXIT_FAILED });
  if (flags.json) stdout.write(`${JSON.stringify(results.map(resultJson), null, 2)}\n`);
  else stdout.write(resultTable(results, writers.length, flags, styleFor(stdout, variables)));
  const failed = results.find(({ errors }) => errors > 0);
  if (failed !== undefined) environment.stderr.write(`dkv: first error: ${failed.firstError}\n`);
  return failed === undefined && isClean ? EXIT_OK : EXIT_FAILED;
}

/** The nodes to send to, and which of them has a slot; a server that is not in a cluster has all. */
async function findWriters(flags: BenchFlags, environment: ToolEnvironment): Promise<Writers> {
  const client = await openAny(addressesOf(flags), clientOptions(flags, environment));
  const slots = decodeReply(await askMap((words) => client.request(words), "SLOTS"));
  const hash = await askSlotHash((words) => client.request(words));
  client.close();
  if (slots instanceof Error || !Array.isArray(slots))
    return { route: { nodeOf: () => 0 }, writers: [client.address] };
  const writers: ServerAddress[] = [];
  const owners = new Int32Array(SLOT_COUNT).fill(-1);
  for (const entry of slots as readonly ReplyValue[]) {
    const [start, end, writer] = entry as readonly [number, number, readonly [string, number]];
    const [host, port] = writer;
    let at = writers.findIndex((each) => each.host === host && each.port === port);
    if (at < 0) at = writers.push({ host, port }) - 1;
    owners.fill(at, start / CLIENT_SLOTS_PER_SLOT, (end + 1) / CLIENT_SLOTS_PER_SLOT);
  }
  if (owners.includes(-1))
    throw new ToolError("not all slots are served", { hint: "See `cluster status`." });
  return { route: { nodeOf: (key) => owners[slotOf(key, 0, key.length, hash)]! }, writers };
}

function resultTable(
  results: readonly LoadResult[],
  writers: number,
  flags: BenchFlags,
  style: ReturnType<typeof styleFor>,
): string {
  const { clients, pipeline, dataSize, keyspace } = flags;
  const head = `${clients} clients, pipeline ${pipeline}, values of ${dataSize} B, ${countText(keyspace)} keys, ${counted(writers, "primary", "primaries")}`;
  const heads = ["TEST", ">COMMANDS/S", ">P50 MS", ">P99 MS", ">P99.9 MS", ">MAX MS", ">ERRORS"];
  const rows = results.map(({ name, requests, seconds, latency, errors }) => [
    name,
    countText(requests / seconds),
    ...[50, 99, 99.9].map((percent) => (latency.percentile(percent) / 1000).toFixed(2)),
    (latency.max / 1000).toFixed(2),
    errors === 0 ? "0" : style.bad(countText(errors)),
  ]);
  return `${head}\n\n${textTable(heads, rows, style)}`;
}

function resultJson({ name, requests, errors, seconds, latency }: LoadResult) {
  return {
    ...{ test: name, requests, errors, seconds },
    commandsPerSecond: requests / seconds,
    latencyMs: {
      p50: latency.percentile(50) / 1000,
      p99: latency.percentile(99) / 1000,
      p999: latency.percentile(99.9) / 1000,
      max: latency.max / 1000,
    },
  };
}
