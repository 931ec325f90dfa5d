/** Vector sets: server CPU and Recall@10 on real embeddings, beside Redis 8. */
import { SystemClock } from "../../src/base/clock.ts";
import { listOf } from "../../src/tools/client/reply-value.ts";
import { RespClient } from "../../src/tools/client/resp-client.ts";
import { encodeCommand, pipeline } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  exitAfter,
  sizeBytes,
  sizeOf,
} from "../command.ts";
import { peerKind, type ServerProcess, SetupError, targetKind, Workspace } from "../harness.ts";
import { peakResidentBytes } from "../process-stats.ts";
import { atMost, printBudgets, printTable, saveResults } from "../report.ts";
import { DIMENSIONS, Embeddings, recallOf } from "./embeddings.ts";
import { VectorServer } from "./vector-server.ts";

const MISSED_PERCENT_MAX = 5;
/** The median counts. The first passes compile code and fill caches. */
const PASSES = 9;
const MIB = 2 ** 20;
const SIZES = {
  full: { elementCount: 200_000, queryCount: 250 },
  quick: { elementCount: 20_000, queryCount: 200 },
  smoke: { elementCount: 200, queryCount: 10 },
};

interface SetFlags extends CommonFlags {
  embeddings?: string;
}

async function measure(
  process: ServerProcess,
  { documents, queries }: Embeddings,
  truth: number[][],
) {
  const server = new VectorServer(process);
  const { name, port, pid } = process;
  const client = await RespClient.open(
    { host: "127.0.0.1", port },
    { clock: new SystemClock(), password: "" },
  );
  const addMicros = await server.microsOf(documents.length, () =>
    pipeline(port, documents.length, (at) =>
      encodeCommand(["VADD", "set", "FP32", documents[at]!, `${at}`]),
    ),
  );
  await server.rest();
  const found: number[][] = [];
  const search = async (): Promise<void> => {
    for (const [at, query] of queries.entries())
      found[at] = listOf(await client.request(["VSIM", "set", "FP32", query])).map((each) =>
        Number(String(each)),
      );
  };
  const passes = [];
  while (passes.length < PASSES) passes.push(await server.microsOf(queries.length, search));
  const searchMicros = passes.toSorted((a, b) => a - b)[PASSES >> 1]!;
  client.close();
  const peakMib = peakResidentBytes(pid) / MIB;
  await process.stop();
  return { name, addMicros, searchMicros, passes, recall: recallOf(found, truth), peakMib };
}

async function vectorSets(flags: SetFlags): Promise<number> {
  if (flags.embeddings === undefined && !flags.smoke)
    throw new SetupError("recall needs real embeddings: name a file with --embeddings");
  const options = commonOptions(flags);
  const { maxmemory } = options;
  const { elementCount, queryCount } = SIZES[sizeOf(flags)];
  const embeddings = new Embeddings(flags.embeddings, elementCount, queryCount);
  const truth = embeddings.neighboursOf(embeddings.queries, [...embeddings.documents.keys()]);
  const workspace = await Workspace.open(options);
  const cells = [];
  for (const kind of [targetKind(options.target), peerKind(options.peer)])
    if (kind !== undefined)
      cells.push(
        await measure(
          await workspace.start(kind, { fsync: "everysec", maxmemory }),
          embeddings,
          truth,
        ),
      );
  const rows = cells.map(({ name, addMicros, searchMicros, recall, peakMib }) => [
    name,
    addMicros.toFixed(0),
    searchMicros.toFixed(0),
    recall.toFixed(3),
    peakMib.toFixed(0),
  ]);
  printTable(`${elementCount} elements`, ["", "VADD µs", "VSIM µs", "Recall@10", "peak MiB"], rows);
  const budgets = [
    atMost(
      "percent of the ten nearest that VSIM misses",
      100 * (1 - cells[0]!.recall),
      MISSED_PERCENT_MAX,
    ),
    atMost("peak memory in MiB", cells[0]!.peakMib, sizeBytes(maxmemory) / MIB),
  ];
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "vector-sets", busyCoresBefore, settings: { ...options }, budgets, cells },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

export const vectorSetsCommand = benchmarkCommand("vector-sets", { maxmemory: "256mb" })
  .description("VADD and VSIM: server CPU and recall; --peer has to be Redis 8, or none")
  .option("--embeddings <file>", `200,250 rows of ${DIMENSIONS} little-endian floats`)
  .action(exitAfter(vectorSets));
