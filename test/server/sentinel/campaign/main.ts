/**
 * `npm run test:sentinel`: five client libraries write by Sentinel through a handover and a kill of the master, on dkv and on
 * Redis. docs/performance.md has the results.
 */
import { parseArgs } from "node:util";
import { askAll, until } from "../../../support/dkv-cluster.ts";
import type { ReplyValue } from "../../../support/raw-connection.ts";
import {
  agreedMaster,
  askSentinel,
  type Deployment,
  startDkv,
  startRedis,
  untilWhole,
} from "./deployments.ts";
import { type Attempt, DATABASE, type Library, LibraryWriter, libraries } from "./writers.ts";

const USAGE = `usage: npm run test:sentinel [-- [--only dkv|redis] [--rounds N] [--python PROGRAM]]

  --only     one of the two subjects (default: both)
  --rounds   handovers and kills for each subject, each round on new servers (default: 1)
  --python   the Python that has redis-py (default: /usr/bin/python3)

Ends with 1 if dkv lost an answered write, put one into another database, or failed one in a handover.`;
const SUBJECTS: Readonly<Record<string, () => Promise<Deployment>>> = {
  dkv: startDkv,
  redis: startRedis,
};
/** Each library gets so many more writes answered before the next step. */
const STEP_WRITES = 200;
const DATABASES = 16;
const COLUMNS = {
  answered: "answered",
  lostInHandover: "lost: handover",
  lostInKill: "lost: kill",
  twice: "written twice",
  misplaced: "wrong database",
  handoverErrors: "errors: handover",
  killErrors: "errors: kill",
};

type Counts = Record<keyof typeof COLUMNS, number>;

/** An attempt, and what the last master has of it. */
interface Outcome extends Attempt {
  readonly library: string;
  readonly times: number;
  readonly isMisplaced: boolean;
}

async function untilMoreWrites(writers: readonly LibraryWriter[]): Promise<void> {
  const wanted = writers.map(({ answeredCount }) => answeredCount + STEP_WRITES);
  await until(
    "all libraries write",
    async () => {
      for (const writer of writers) await writer.expectRunning();
      return writers.every(({ answeredCount }, at) => answeredCount >= wanted[at]!);
    },
    () => writers.map(({ name, attempts }) => `${name}: ${attempts.at(-1)?.error}`).join("\n"),
  );
}

async function outcomesOf(writer: LibraryWriter, master: number): Promise<Outcome[]> {
  const keys = writer.attempts.map(({ key }) => key);
  const databases: ReplyValue[][] = [];
  for (let database = 0; database < DATABASES; database++) {
    const [selected, values] = await askAll(master, [
      ["SELECT", `${database}`],
      ["MGET", ...keys],
    ]);
    if (selected !== "OK" || !Array.isArray(values))
      throw new Error(`cannot read database ${database}: ${selected}, ${values}`);
    databases.push(values);
  }
  return writer.attempts.map((attempt, at) => ({
    ...attempt,
    library: `${writer.name} ${writer.version}`,
    times: Number(databases[DATABASE]![at]),
    isMisplaced: databases.some((values, database) => database !== DATABASE && values[at] !== null),
  }));
}

async function runRound(deployment: Deployment, all: readonly Library[]): Promise<Outcome[]> {
  await untilWhole(deployment);
  const writers = all.map((library) => new LibraryWriter(library, deployment.sentinelPorts));
  let third: number;
  try {
    await untilMoreWrites(writers);
    await untilWhole(deployment);
    const first = await agreedMaster(deployment);
    for (const writer of writers) writer.phase = "handover";
    const reply = await askSentinel(deployment.sentinelPorts[0]!, "failover");
    if (reply !== "OK") throw new Error(`SENTINEL FAILOVER: ${reply}`);
    await agreedMaster(deployment, first);
    await untilWhole(deployment);
    await untilMoreWrites(writers);
    for (const writer of writers) writer.phase = "kill";
    // A write that is answered just before the kill belongs to it, even if its line is read late.
    await untilMoreWrites(writers);
    const second = await agreedMaster(deployment);
    await deployment.kill(second);
    third = await agreedMaster(deployment, second);
    await untilMoreWrites(writers);
  } finally {
    await Promise.all(writers.map((writer) => writer.stop()));
  }
  return (await Promise.all(writers.map((writer) => outcomesOf(writer, third)))).flat();
}

/** A write that is lost before the handover counts for it. An error before it is only listed. */
function countsOf(outcomes: readonly Outcome[]): Counts {
  const failed = outcomes.filter(({ error }) => error !== undefined);
  const lost = outcomes.filter(({ error, times }) => error === undefined && times === 0);
  const inKill = (some: readonly Outcome[]) => some.filter(({ phase }) => phase === "kill").length;
  return {
    answered: outcomes.length - failed.length,
    lostInHandover: lost.length - inKill(lost),
    lostInKill: inKill(lost),
    twice: outcomes.filter(({ times }) => times > 1).length,
    misplaced: outcomes.filter(({ isMisplaced }) => isMisplaced).length,
    handoverErrors: failed.filter(({ phase }) => phase === "handover").length,
    killErrors: inKill(failed),
  };
}

function printTable(subject: string, outcomes: readonly Outcome[]): void {
  const titles = [subject, ...Object.values(COLUMNS)];
  const rows = [...Map.groupBy(outcomes, ({ library }) => library)].map(([library, own]) => [
    library,
    ...Object.values(countsOf(own)),
  ]);
  for (const row of [titles, titles.map(() => "---"), ...rows])
    console.log(`| ${row.join(" | ")} |`);
  const notes = outcomes.flatMap(({ library, phase, error, times }) => {
    const what = error?.replace(/\d{4,}/g, "N").slice(0, 100) ?? (times > 1 ? "written twice" : "");
    return what === "" ? [] : [`${library}, ${phase}: ${what}`];
  });
  for (const [note, { length }] of Map.groupBy(notes, (each) => each))
    console.log(`  ${length} × ${note}`);
  console.log();
}

function readOptions() {
  const options = {
    only: { type: "string" },
    rounds: { type: "string", default: "1" },
    python: { type: "string", default: "/usr/bin/python3" },
    help: { type: "boolean" },
  } as const;
  try {
    const { values } = parseArgs({ options });
    const isKnown = values.only === undefined || Object.hasOwn(SUBJECTS, values.only);
    if (isKnown && /^[1-9]\d*$/.test(values.rounds) && !values.help) return values;
    console.log(USAGE);
    process.exit(values.help ? 0 : 2);
  } catch (error) {
    console.error(`${(error as Error).message}\n${USAGE}`);
    process.exit(2);
  }
}

const { only, rounds, python } = readOptions();
let deployment: Deployment | undefined;
// The scripts of the libraries end when their output is not read any more.
for (const signal of ["SIGINT", "SIGTERM"])
  process.on(signal, () => void Promise.resolve(deployment?.stop()).finally(() => process.exit(1)));
for (const [subject, start] of Object.entries(SUBJECTS)) {
  if (only !== undefined && only !== subject) continue;
  const outcomes: Outcome[][] = [];
  while (outcomes.length < Number(rounds)) {
    console.error(`${subject}: round ${outcomes.length + 1} of ${rounds}`);
    deployment = await start();
    try {
      outcomes.push(await runRound(deployment, libraries(python)));
    } finally {
      await deployment.stop();
    }
  }
  printTable(subject, outcomes.flat());
  const { lostInHandover, lostInKill, misplaced, handoverErrors } = countsOf(outcomes.flat());
  const faults = lostInHandover + lostInKill + misplaced + handoverErrors;
  if (subject === "dkv" && faults > 0) process.exitCode = 1;
}
