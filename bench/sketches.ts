/**
 * Bytes of log that an addition of a new item to a sketch takes beyond its request.
 * Each addition waits for its reply, since the changes of one frame share their records.
 */
import { SystemClock } from "../src/base/clock.ts";
import { decodeReply } from "../src/tools/client/reply-value.ts";
import { RespClient } from "../src/tools/client/resp-client.ts";
import { encodeCommand } from "./client.ts";
import { benchmarkCommand, type CommonFlags, commonOptions, exitAfter, sizeOf } from "./command.ts";
import { Progress, type ServerProcess, targetKind, Violation, Workspace } from "./harness.ts";
import { atMost, printBudgets, saveResults } from "./report.ts";

const EXTRA_BYTES_MAX = 512;
/** A part of 256 bytes with the head of its record. */
const NEW_PART_LOG_BYTES = 300;
const ADDITIONS = { full: 20_000, quick: 5000, smoke: 50 };
const ITEM_DIGITS = 8;

interface Sketch {
  readonly create: string;
  /** `#` stands for the item. */
  readonly add: string;
  /** For a large sketch, in which an addition meets parts that are new. Each of them is logged whole. */
  readonly newParts?: number;
}

const SKETCHES: readonly Sketch[] = [
  { create: "CF.RESERVE k 100000", add: "CF.ADD k #" },
  { create: "CF.RESERVE k 100000000", add: "CF.ADD k #" },
  { create: "CMS.INITBYDIM k 2000 5", add: "CMS.INCRBY k # 1" },
  { create: "CMS.INITBYDIM k 10000000 5", add: "CMS.INCRBY k # 1", newParts: 5 },
  { create: "TOPK.RESERVE k 10", add: "TOPK.ADD k #" },
  { create: "TOPK.RESERVE k 50 2000 5 0.9", add: "TOPK.ADD k #" },
  { create: "TOPK.RESERVE k 50 5000000 5 0.9", add: "TOPK.ADD k #", newParts: 5 },
  { create: "TDIGEST.CREATE k", add: "TDIGEST.ADD k #" },
  { create: "TDIGEST.CREATE k COMPRESSION 10000", add: "TDIGEST.ADD k #" },
];

/** Returns the mean over all additions. */
async function extraBytesOf(
  server: ServerProcess,
  { create, add }: Sketch,
  additions: number,
): Promise<number> {
  const client = await RespClient.open(
    { host: "127.0.0.1", port: server.port },
    { clock: new SystemClock(), password: "" },
  );
  const run = async (words: string[]) => {
    const reply = decodeReply(await client.request(words));
    if (reply instanceof Error) throw new Violation(`${words.join(" ")}: ${reply.message}`);
  };
  const wordsAt = (at: number) => add.replace("#", `${at}`.padStart(ITEM_DIGITS, "0")).split(" ");
  await run(["DEL", "k"]);
  await run(create.split(" "));
  const before = await server.logBytes();
  for (let at = 0; at < additions; at++) await run(wordsAt(at));
  client.close();
  return ((await server.logBytes()) - before) / additions - encodeCommand(wordsAt(0)).length;
}

async function sketches(flags: CommonFlags): Promise<number> {
  const options = commonOptions(flags);
  const additions = ADDITIONS[sizeOf(flags)];
  const workspace = await Workspace.open(options);
  const server = await workspace.start(targetKind(options.target), {
    fsync: "everysec",
    maxmemory: options.maxmemory,
  });
  const progress = new Progress();
  const cells = [];
  for (const sketch of SKETCHES) {
    progress.show(sketch.create);
    cells.push({ ...sketch, extraBytes: await extraBytesOf(server, sketch, additions) });
  }
  progress.done();
  const budgets = cells.map(({ create, extraBytes, newParts = 0 }) =>
    atMost(`after ${create}`, extraBytes, Math.max(EXTRA_BYTES_MAX, newParts * NEW_PART_LOG_BYTES)),
  );
  console.log("bytes of log an addition, beyond its request");
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "sketches", busyCoresBefore, settings: { ...options, additions }, budgets, cells },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

export const sketchesCommand = benchmarkCommand("sketches")
  .description("bytes of log that an addition takes, in small and large sketches of each type")
  .action(exitAfter(sketches));
