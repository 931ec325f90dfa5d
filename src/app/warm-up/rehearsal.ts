/**
 * Runs the common commands on scratch servers, so that the runtime compiles their code.
 *
 * A short run on a first server precedes the long one. Code that has seen only one server takes that server's closures for
 * constants, and would be discarded at the node's first command.
 */
import { CommonCommands, KEY_COUNT } from "./common-commands.ts";
import { ScratchServer, type SharedParts } from "./scratch-server.ts";

const RUNS = [
  { keyCount: 20, roundCount: 20 },
  { keyCount: KEY_COUNT, roundCount: 800 },
];
/** The rows of the mix that each connection sends in a round. */
const DEPTHS = [1, 1, 2, 12];
/** The keys that a round creates. */
const FILLED_KEYS = 10;

function* roundsOf(keyCount: number, roundCount: number): Generator<string[][]> {
  const commands = new CommonCommands();
  for (let key = 0; key < keyCount; key += FILLED_KEYS)
    yield [Array.from({ length: FILLED_KEYS }, (_, index) => commands.fill(key + index)).flat()];
  for (let round = 0; round < roundCount; round++)
    yield DEPTHS.map((length) => Array.from({ length }, () => commands.next()).flat());
}

/** Calls `mayContinue` after each round of about twenty commands. Returns the number of commands that it has run. */
export async function rehearse(
  parts: SharedParts,
  mayContinue: () => Promise<boolean>,
): Promise<number> {
  let commandCount = 0;
  for (const { keyCount, roundCount } of RUNS) {
    const server = new ScratchServer(parts);
    try {
      await server.open(DEPTHS.length);
      for (const pipelines of roundsOf(keyCount, roundCount)) {
        await server.exchange(pipelines);
        commandCount += pipelines.flat().length;
        if (!(await mayContinue())) return commandCount;
      }
    } finally {
      await server.close();
    }
  }
  return commandCount;
}
