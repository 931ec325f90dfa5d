/**
 * Runs the common commands on scratch servers, so that the runtime compiles their code.
 *
 * A short run on a first server precedes the long one. Code that has seen only one server takes that server's closures for
 * constants, and would be discarded at the node's first command.
 */
import type { ClusterMode } from "../../cluster/coordination/documents.ts";
import { CommonCommands, KEY_COUNT } from "./common-commands.ts";
import { ScratchClients } from "./scratch-clients.ts";
import { ScratchServer, type SharedParts } from "./scratch-server.ts";
import { SocketPairs } from "./socket-pairs.ts";

const RUNS = [
  { keyCount: 20, roundCount: 20 },
  { keyCount: KEY_COUNT, roundCount: 800 },
];
/** The rows of the mix that each connection sends in a round: to the writer, and to a replica, which forwards them. */
const DEPTHS = [
  [1, 1, 2, 12],
  [1, 3],
];
/** The keys that a round creates. */
const FILLED_KEYS = 10;
/** A scratch set makes a megabyte of garbage in six rounds. Left to itself, the collector lets 70 MiB gather. */
const COLLECTED_ROUNDS = 30;

function* roundsOf(
  commands: CommonCommands,
  { keyCount, roundCount }: (typeof RUNS)[number],
  depths: readonly number[],
): Generator<string[][]> {
  for (let key = 0; key < keyCount; key += FILLED_KEYS)
    yield [Array.from({ length: FILLED_KEYS }, (_, index) => commands.fill(key + index)).flat()];
  for (let round = 0; round < roundCount; round++)
    yield depths.map((length) => Array.from({ length }, () => commands.next()).flat());
}

/**
 * Calls `mayContinue` after each round of about twenty commands, and while it waits for a writer. With a `mode` the servers are a
 * replica set. Returns the number of commands that it has run.
 */
export async function rehearse(
  shared: SharedParts,
  mayContinue: () => Promise<boolean>,
  mode?: ClusterMode,
): Promise<number> {
  const pairs = new SocketPairs();
  const clients = new ScratchClients(pairs);
  const options = { shared, pairs, onFatal: (error: Error) => clients.fail(error) };
  // A server by itself never loads the code of clusters.
  const stages =
    mode === undefined
      ? new ScratchServer(options)
      : new (await import("./scratch-set.ts")).ScratchSet(options, mode);
  let commandCount = 0;
  let roundCount = 0;
  try {
    for (const run of RUNS) {
      await stages.advance();
      while (stages.servers.length === 0) {
        clients.throwFailure();
        if (!(await mayContinue())) return commandCount;
      }
      const connections = stages.servers.flatMap((server, at) =>
        DEPTHS[at]!.map((depth) => ({ server, depth })),
      );
      for (const { server } of connections) await clients.connect(server);
      const depths = connections.map(({ depth }) => depth);
      for (const pipelines of roundsOf(new CommonCommands(mode !== undefined), run, depths)) {
        await clients.exchange(pipelines);
        commandCount += pipelines.flat().length;
        if (mode !== undefined && ++roundCount % COLLECTED_ROUNDS === 0)
          shared.processMemory.collectYoung();
        if (!(await mayContinue())) return commandCount;
      }
      clients.disconnect();
    }
    return commandCount;
  } finally {
    clients.disconnect();
    await stages.close();
  }
}
