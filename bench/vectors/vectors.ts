/** Vector search: server CPU and Recall@10 on real embeddings, beside hnswlib; and ten times as many vectors within maxmemory. */
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  exitAfter,
  sizeBytes,
  sizeOf,
  words,
} from "../command.ts";
import { Progress, SetupError, targetKind, Workspace } from "../harness.ts";
import { Permutation } from "../load/random.ts";
import { peakResidentBytes } from "../process-stats.ts";
import { atMost, type BudgetCheck, printBudgets, printTable, saveResults } from "../report.ts";
import { DIMENSIONS, Embeddings, recallOf } from "./embeddings.ts";
import { runHnswlib } from "./hnswlib.ts";
import { FILTERS, VectorServer } from "./vector-server.ts";

const RECALL_MIN = 0.95;
const MICROS_MAX = { flat: 6000, insert: 200, query: 1000 };
const GET_P99_MS_MAX = 20;
const PARTS = ["flat", "shuffled", "topics", "large"] as const;
const SIZES = {
  full: { documentCount: 100_000, queryCount: 250 },
  quick: { documentCount: 20_000, queryCount: 200 },
  smoke: { documentCount: 200, queryCount: 10 },
};

interface VectorFlags extends CommonFlags {
  embeddings?: string;
  python?: string;
  parts: (typeof PARTS)[number][];
}

interface Cell {
  readonly name: string;
  readonly micros: number;
  readonly recall?: number;
}

const ascending = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

function shuffled(count: number): number[] {
  const permutation = new Permutation(count, 1);
  return ascending(count).map((index) => permutation.at(index));
}

/** Each of PARTS is a method, which gets an empty server. */
class VectorRun {
  readonly cells: Cell[] = [];
  readonly budgets: BudgetCheck[] = [];
  readonly progress = new Progress();
  readonly #flags: VectorFlags;
  readonly #embeddings: Embeddings;
  readonly #count: number;
  #truthOfAll: number[][] | undefined = undefined;

  constructor(flags: VectorFlags) {
    const { documentCount, queryCount } = SIZES[sizeOf(flags)];
    this.#flags = flags;
    this.#embeddings = new Embeddings(flags.embeddings, documentCount, queryCount);
    this.#count = documentCount;
  }

  async flat(server: VectorServer): Promise<void> {
    const documents = ascending(this.#count / 5);
    await server.createIndex("FLAT");
    await this.#insert(server, "FLAT insert", documents);
    const query = await this.#query(
      server,
      `FLAT query of ${documents.length}`,
      this.#truthOf(documents),
    );
    this.#limit(query, MICROS_MAX.flat);
  }

  async shuffled(server: VectorServer): Promise<void> {
    const documents = shuffled(this.#count);
    await server.createIndex("HNSW");
    this.#limit(await this.#insert(server, "HNSW insert", documents), MICROS_MAX.insert);
    const query = await this.#query(server, "HNSW query", this.#truth);
    this.#limit(query, MICROS_MAX.query);
    for (const [tag, has] of Object.entries(FILTERS))
      await this.#query(
        server,
        `filter: a ${tag}`,
        this.#truthOf(documents.filter(has)),
        `@t:{${tag}}`,
      );
    // Whole topics go, so lists are joined and split again.
    const half = shuffled(this.#count / 2);
    await server.delete(half);
    await server.rest();
    await this.#insert(server, "insert of the deleted half", half);
    await this.#query(server, "half replaced", this.#truth);
    if (this.#flags.python !== undefined) this.#compare(this.#flags.python, query.recall!);
  }

  async topics(server: VectorServer): Promise<void> {
    await server.createIndex("HNSW");
    await this.#insert(server, "insert topic by topic", ascending(this.#count));
    await this.#query(server, "topic by topic", this.#truth);
  }

  async large(server: VectorServer): Promise<void> {
    const embeddings = this.#embeddings;
    const documents = ascending(10 * this.#count);
    const { queries } = embeddings;
    await server.write(documents, embeddings);
    await server.rest();
    const probed = async (
      name: string,
      count: number,
      work: () => Promise<unknown>,
    ): Promise<Cell> => {
      const micros = await server.microsOf(count, async () => {
        this.budgets.push(
          atMost(`GET beside ${name}: p99 ms`, await server.probe(work), GET_P99_MS_MAX),
        );
      });
      return { name: `${name} of ${documents.length}`, micros };
    };
    this.#note(
      await probed("backfill", documents.length, () =>
        server.createIndex("HNSW").then(() => server.rest()),
      ),
    );
    const recall = recallOf(
      await server.search(queries, "*"),
      embeddings.neighboursOf(queries, documents),
    );
    const cell = await probed("queries", queries.length, () => server.search(queries, "*"));
    this.#requireRecall(cell.name, recall);
    this.#note({ ...cell, recall });
    const peakBytes = peakResidentBytes(server.process.pid);
    this.budgets.push(
      atMost(
        "peak of memory: MiB",
        peakBytes / 2 ** 20,
        sizeBytes(this.#flags.maxmemory) / 2 ** 20,
      ),
    );
  }

  get #truth(): number[][] {
    this.#truthOfAll ??= this.#truthOf(ascending(this.#count));
    return this.#truthOfAll;
  }

  #truthOf(documents: readonly number[]): number[][] {
    return this.#embeddings.neighboursOf(this.#embeddings.queries, documents);
  }

  async #insert(server: VectorServer, name: string, documents: readonly number[]): Promise<Cell> {
    const work = () => server.write(documents, this.#embeddings).then(() => server.rest());
    return this.#note({ name, micros: await server.microsOf(documents.length, work) });
  }

  /** The first pass gives the recall, and warms the server for the second. */
  async #query(server: VectorServer, name: string, truth: number[][], filter = "*"): Promise<Cell> {
    const search = () => server.search(this.#embeddings.queries, filter);
    const recall = recallOf(await search(), truth);
    this.#requireRecall(name, recall);
    return this.#note({ name, recall, micros: await server.microsOf(truth.length, search) });
  }

  /** Notes hnswlib at its default, and at the least effort that reaches `recall`. */
  #compare(python: string, recall: number): void {
    const { insertMicros, rounds } = runHnswlib(python, this.#embeddings);
    const cells = rounds.map(({ ef, micros, found }) => ({
      name: `hnswlib query, ef ${ef}`,
      micros,
      recall: recallOf(found, this.#truth),
    }));
    this.#note({ name: "hnswlib insert", micros: insertMicros });
    this.#note(cells[0]!);
    this.#note(cells.find((cell) => cell.recall >= recall) ?? cells.at(-1)!);
  }

  #note(cell: Cell): Cell {
    this.progress.show(`${cell.name}: ${cell.micros.toFixed(0)} µs`);
    this.cells.push(cell);
    return cell;
  }

  #requireRecall(name: string, recall: number): void {
    this.budgets.push({ ...atMost(`${name}: recall`, recall, RECALL_MIN), relation: ">=" });
  }

  #limit({ name, micros }: Cell, microsMax: number): void {
    this.budgets.push(atMost(`${name}: µs`, micros, microsMax));
  }
}

/** Returns the number of missed budgets. */
async function vectors(flags: VectorFlags): Promise<number> {
  if (flags.embeddings === undefined && !flags.smoke)
    throw new SetupError("recall needs real embeddings: name a file with --embeddings");
  const options = commonOptions(flags);
  const workspace = await Workspace.open(options);
  const run = new VectorRun(flags);
  for (const part of flags.parts) {
    const server = await workspace.start(targetKind(options.target), {
      fsync: "everysec",
      maxmemory: options.maxmemory,
    });
    await run[part](new VectorServer(server));
    await server.stop();
  }
  const { cells, budgets, progress } = run;
  progress.done();
  const rows = cells.map(({ name, micros, recall }) => [
    name,
    micros.toFixed(0),
    recall?.toFixed(3) ?? "",
  ]);
  printTable("CPU an operation", ["", "µs", "Recall@10"], rows);
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "vectors", busyCoresBefore, settings: { ...options }, budgets, cells },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

export const vectorsCommand = benchmarkCommand("vectors")
  .description("vector search: server CPU and recall beside hnswlib, and a million vectors")
  .option(
    "--embeddings <file>",
    `100,250 rows of ${DIMENSIONS} little-endian floats, ordered by topic`,
  )
  .option("--python <program>", "a Python with hnswlib and numpy, for the comparison")
  .option("--parts <names>", "parts to run", words(PARTS), [...PARTS])
  .action(exitAfter(vectors));
