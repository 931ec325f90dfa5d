/** Grows a JSON document to twice the memory of its server, and reads and changes it by path. Checks each reply. */
import { command, encodeCommand, pipeline } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  exitAfter,
  sizeOf,
} from "../command.ts";
import { contenderKinds } from "../compare/rounds.ts";
import { Violation, Workspace } from "../harness.ts";
import { peakResidentBytes } from "../process-stats.ts";
import { atMost, printBudgets, printTable, saveResults } from "../report.ts";

const MIB = 1 << 20;
const ROW_BYTES = 2048;
const BATCH_ROWS = 256;
const CHANGED_ROWS = 256;
const SIZES = {
  full: { memoryMib: 512, documentMib: 1024 },
  quick: { memoryMib: 256, documentMib: 512 },
  smoke: { memoryMib: 256, documentMib: 2 },
};

const rowOf = (id: number): string => `{"id":${id},"visits":0,"text":"${"t".repeat(ROW_BYTES)}"}`;

function phasesOf(port: number, rowCount: number): Record<string, () => Promise<void>> {
  const changed = Array.from({ length: CHANGED_ROWS }, (_, at) => (at * rowCount) / CHANGED_ROWS);
  const check = async (expected: string, name: string, ...words: string[]): Promise<void> => {
    const reply = await command(port, `JSON.${name}`, "doc", ...words);
    if (reply !== expected) throw new Violation(`JSON.${name} ${words[0]} has replied ${reply}`);
  };
  return {
    async append() {
      await check("OK", "SET", "$", '{"rows":[]}');
      for (let first = 0; first < rowCount; first += BATCH_ROWS) {
        const rows = Array.from({ length: BATCH_ROWS }, (_, at) => rowOf(first + at));
        await pipeline(port, 1, () => encodeCommand(["JSON.ARRAPPEND", "doc", "rows", ...rows]));
      }
    },
    async change() {
      for (const id of changed) {
        await check(rowOf(id), "GET", `rows[${id}]`);
        await check("10", "NUMINCRBY", `rows[${id}].visits`, "10");
      }
    },
    filter: () => check(`[${changed}]`, "GET", "$.rows[?(@.visits > 0)].id"),
    async trim() {
      await check("3", "ARRTRIM", "rows", "-3", "-1");
      await check(rowOf(rowCount - 3), "GET", "rows[0]");
    },
  };
}

/** Returns how many budgets were missed. */
async function largeDocument(flags: CommonFlags): Promise<number> {
  const options = commonOptions({ ...flags, peer: "none" });
  const size = SIZES[sizeOf(flags)];
  const kinds = contenderKinds(options);
  const workspace = await Workspace.open(options);
  const server = await workspace.start(kinds.target, {
    fsync: "everysec",
    maxmemory: `${size.memoryMib}mb`,
  });
  const cells = [];
  for (const [phase, run] of Object.entries(
    phasesOf(server.port, (size.documentMib * MIB) / ROW_BYTES),
  )) {
    const before = server.cpuSeconds();
    await run();
    cells.push({
      phase,
      cpuSeconds: server.cpuSeconds() - before,
      peakMib: peakResidentBytes(server.pid) / MIB,
    });
  }
  workspace.close();
  const rows = cells.map(({ phase, cpuSeconds, peakMib }) => [
    phase,
    cpuSeconds.toFixed(2),
    peakMib.toFixed(0),
  ]);
  printTable(`a document of ${size.documentMib} MiB`, ["phase", "CPU s", "peak MiB"], rows);
  const budgets = [atMost("peak of memory, MiB", cells.at(-1)!.peakMib, size.memoryMib)];
  const missed = printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  const record = {
    benchmark: "large-document",
    ...kinds,
    busyCoresBefore,
    settings: size,
    budgets,
    cells,
  };
  console.log(
    `\nsaved ${await saveResults(record, { path: options.out, isLocal: options.isLocal })}`,
  );
  return missed;
}

export const largeDocumentCommand = benchmarkCommand("large-document")
  .description("a JSON document of twice maxmemory")
  .action(exitAfter(largeDocument));
