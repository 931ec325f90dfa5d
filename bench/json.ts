/**
 * JSON commands: the server's CPU time and log for each, at pipeline 16. Each is compared with SET or GET of the document's text
 * on the same server, and with a peer if that has JSON.
 */
import { command, encodeCommand, pipeline } from "./client.ts";
import { benchmarkCommand, type CommonFlags, commonOptions, exitAfter, sizeOf } from "./command.ts";
import {
  contenderKinds,
  contenderList,
  SETTLE_DEADLINE_MS,
  startContenders,
} from "./compare/rounds.ts";
import { median, requireProgram, type ServerProcess, Workspace } from "./harness.ts";
import { runRedisBenchmark } from "./load/redis-benchmark.ts";
import { atMost, printBudgets, printTable, saveResults } from "./report.ts";

const DOCUMENT_BYTES = 978;
const USER_BYTES = 100;
const LOG_BYTES_MAX = 1024;
const LOGGED_CHANGES = 200;
const SIZES = {
  full: { documents: 10_000, users: 100_000, requests: 200_000, rounds: 5 },
  quick: { documents: 10_000, users: 100_000, requests: 100_000, rounds: 1 },
  smoke: { documents: 10, users: 8000, requests: 1, rounds: 1 },
};
type Size = (typeof SIZES)["full"];

function padded(value: object, bytes: number): string {
  const text = (note: string) => JSON.stringify({ ...value, note });
  return text("n".repeat(bytes - text("").length));
}

const DOCUMENT = padded(
  {
    id: 4711,
    name: "Ada Lovelace",
    visits: 100_000,
    address: { street: "12 St James's Square", town: "London", zip: "SW1Y 4JH" },
    tags: ["customer", "newsletter", "premium"],
    orders: Array.from({ length: 10 }, (_, at) => ({
      id: 1000 + at,
      item: `article number ${at}`,
      price: 19.5 + at,
      paid: true,
    })),
  },
  DOCUMENT_BYTES,
);

interface Workload {
  readonly words: readonly string[];
  /** The workload on strings that it is compared with. */
  readonly like: "SET" | "GET";
  readonly microsMax?: number;
}

const KEY = "doc:__rand_int__";
const WORKLOADS: Readonly<Record<string, Workload>> = {
  SET: { words: ["SET", `s${KEY}`, DOCUMENT], like: "SET" },
  GET: { words: ["GET", `s${KEY}`], like: "GET" },
  "JSON.SET $": { words: ["JSON.SET", KEY, "$", DOCUMENT], like: "SET", microsMax: 8.4 },
  "JSON.GET": { words: ["JSON.GET", KEY], like: "GET", microsMax: 3.6 },
  "JSON.GET $.address.town": {
    words: ["JSON.GET", KEY, "$.address.town"],
    like: "GET",
    microsMax: 2.8,
  },
  "JSON.NUMINCRBY $.visits": {
    words: ["JSON.NUMINCRBY", KEY, "$.visits", "1"],
    like: "SET",
    microsMax: 3.8,
  },
  "the same within 10 MB": {
    words: ["JSON.NUMINCRBY", "large", "$.users[7777].visits", "1"],
    like: "SET",
    microsMax: 9,
  },
  "the same at random indexes": {
    words: ["JSON.NUMINCRBY", "large", "$.users[__rand_int__].visits", "1"],
    like: "SET",
  },
};

/** Returns the milliseconds for setting the large document. */
async function fill({ port }: ServerProcess, size: Size): Promise<number> {
  const keyOf = (index: number) => `doc:${`${index}`.padStart(12, "0")}`;
  await pipeline(port, size.documents, (index) =>
    encodeCommand(["SET", `s${keyOf(index)}`, DOCUMENT]),
  );
  await pipeline(port, size.documents, (index) =>
    encodeCommand(["JSON.SET", keyOf(index), "$", DOCUMENT]),
  );
  const users = Array.from({ length: size.users }, (_, id) =>
    padded({ id, name: `user ${id}`, visits: 9 }, USER_BYTES - 1),
  );
  const request = encodeCommand(["JSON.SET", "large", "$", `{"users":[${users}]}`]);
  const times: number[] = [];
  for (let round = 0; round < size.rounds; round++) {
    const start = performance.now();
    await pipeline(port, 1, () => request);
    times.push(performance.now() - start);
  }
  return median(times);
}

/** Each change has its own frame, and makes its number one digit longer. */
async function logBytesOfChange(server: ServerProcess, { users }: Size): Promise<number> {
  const before = await server.logBytes();
  for (let index = 0; index < users; index += users / LOGGED_CHANGES)
    await command(server.port, "JSON.NUMINCRBY", "large", `$.users[${index}].visits`, "1");
  return ((await server.logBytes()) - before) / LOGGED_CHANGES;
}

async function microsOf(server: ServerProcess, { words }: Workload, size: Size): Promise<number> {
  const run = {
    executable: requireProgram("redis-benchmark", "redis-tools"),
    port: server.port,
    test: words,
    pipeline: 16,
    valueBytes: 1,
    keyspace: words[1] === "large" ? size.users : size.documents,
    connections: 50,
    requests: size.requests,
    threads: 1,
  };
  const micros: number[] = [];
  for (let round = 0; round <= size.rounds; round++) {
    const before = server.cpuSeconds();
    const { operations } = await runRedisBenchmark(run);
    if (size !== SIZES.smoke) await server.settle(SETTLE_DEADLINE_MS);
    micros.push(((server.cpuSeconds() - before) * 1e6) / operations);
  }
  // The first round compiles the code.
  return median(micros.slice(1));
}

async function measure(server: ServerProcess, size: Size) {
  const largeSetMs = await fill(server, size);
  const logBytes = await logBytesOfChange(server, size);
  const micros: Record<string, number> = {};
  for (const [name, workload] of Object.entries(WORKLOADS))
    micros[name] = await microsOf(server, workload, size);
  const rows = Object.entries(WORKLOADS).map(([name, { like }]) => [
    name,
    micros[name]!.toFixed(2),
    `${(micros[name]! / micros[like]!).toFixed(2)} x ${like}`,
  ]);
  printTable(server.name, ["command", "CPU µs", "ratio"], rows);
  console.log(`JSON.SET of the large document: ${largeSetMs.toFixed(0)} ms`);
  return { server: server.name, largeSetMs, logBytes, micros };
}

/** Returns how many budgets were missed. */
async function json(flags: CommonFlags): Promise<number> {
  const options = commonOptions(flags);
  const size = SIZES[sizeOf(flags)];
  const kinds = contenderKinds(options);
  const workspace = await Workspace.open(options);
  const servers = await startContenders(workspace, kinds, {
    fsync: "everysec",
    maxmemory: options.maxmemory,
  });
  const own = await measure(servers.target, size);
  const cells = [own];
  for (const peer of contenderList(servers).filter((server) => server !== servers.target)) {
    const reply = await command(peer.port, "JSON.SET", "large", "$", "0").catch(() => undefined);
    if (reply === undefined) console.log(`${peer.name} has no JSON commands`);
    else cells.push(await measure(peer, size));
  }
  workspace.close();
  const budgets = Object.entries(WORKLOADS).flatMap(([name, { microsMax }]) =>
    microsMax === undefined ? [] : [atMost(`${name}: CPU µs`, own.micros[name]!, microsMax)],
  );
  budgets.push(atMost("a change within 10 MB: bytes of log", own.logBytes, LOG_BYTES_MAX));
  const missed = printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  const record = {
    benchmark: "json",
    ...kinds,
    busyCoresBefore,
    settings: { ...options, ...size },
    budgets,
    cells,
  };
  console.log(
    `\nsaved ${await saveResults(record, { path: options.out, isLocal: options.isLocal })}`,
  );
  return missed;
}

export const jsonCommand = benchmarkCommand("json")
  .description("JSON commands against SET and GET of the same text")
  .action(exitAfter(json));
