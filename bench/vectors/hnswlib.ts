/** hnswlib on the same vectors: a library in memory, on one thread, with the defaults of Redis's HNSW. */
import { SetupError } from "../harness.ts";
import { DIMENSIONS, type Embeddings, NEIGHBOURS } from "./embeddings.ts";

const PROGRAM = `
import hnswlib, json, numpy, sys, time
rows = numpy.frombuffer(sys.stdin.buffer.read(), "f4").reshape(-1, ${DIMENSIONS})
documents, queries = numpy.split(rows, [int(sys.argv[1])])
index = hnswlib.Index("cosine", ${DIMENSIONS})
index.init_index(len(documents), M=16, ef_construction=200)
index.set_num_threads(1)
order = numpy.random.default_rng(1).permutation(len(documents))
start = time.process_time()
index.add_items(documents[order], order)
result = {"insertMicros": (time.process_time() - start) * 1e6 / len(documents), "rounds": []}
for ef in [*range(10, 100, 5), 100, 150, 200, 400]:
    index.set_ef(ef)
    start = time.process_time()
    found, _ = index.knn_query(queries, ${NEIGHBOURS})
    micros = (time.process_time() - start) * 1e6 / len(queries)
    result["rounds"].append({"ef": ef, "micros": micros, "found": found.tolist()})
print(json.dumps(result))
`;

interface HnswlibRun {
  readonly insertMicros: number;
  /** By ascending effort. */
  readonly rounds: { ef: number; micros: number; found: number[][] }[];
}

export function runHnswlib(python: string, { documents, queries }: Embeddings): HnswlibRun {
  const { success, stdout } = Bun.spawnSync([python, "-c", PROGRAM, `${documents.length}`], {
    stdin: Buffer.concat([...documents, ...queries]),
    stderr: "inherit",
  });
  if (!success)
    throw new SetupError(`${python} has failed: install its packages hnswlib and numpy`);
  return JSON.parse(stdout.toString());
}
