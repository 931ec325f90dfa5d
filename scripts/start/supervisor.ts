/**
 * The process behind start() of clients/start.cjs: `bun supervisor.ts <folder for temporary files>`.
 *
 * It makes a directory there and prints its path. Then each line of its standard input is a Request, and gets one line of reply:
 * the state of the deployment, or `{ error }`. All lines are JSON.
 *
 * The input ends with stop() or with the parent, however that dies. Then the nodes are killed and the directory is removed.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { Deployment, type Plan } from "./deployment.ts";

type Request =
  | { readonly kind: "open"; readonly plan: Plan }
  | { readonly kind: "writer" | "killWriter" }
  | { readonly kind: "kill" | "start"; readonly index: number };

const print = (value: unknown) => console.log(JSON.stringify(value));

/** Ends the process if it cannot. */
function makeDirectory(folder: string): string {
  try {
    return mkdtempSync(join(folder, "dkv-"));
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    console.error(
      `cannot make a directory in '${folder}' (${code}): set TMPDIR to a folder that this user may write`,
    );
    process.exit(1);
  }
}

const directory = makeDirectory(process.argv[2]!);
const deployment = new Deployment(directory);

/** Resolves with the index of the node that the request has found, if it looks for one. */
async function run(request: Request): Promise<number | undefined> {
  switch (request.kind) {
    case "writer":
      return deployment.writer();
    case "killWriter":
      return deployment.killWriter();
    case "open":
      await deployment.open(request.plan);
      break;
    case "kill":
      await deployment.kill(request.index);
      break;
    case "start":
      await deployment.start(request.index);
      break;
  }
  return undefined;
}

async function answer(line: string): Promise<void> {
  const reply = await run(JSON.parse(line)).then(
    (index) => ({ ...deployment.state, index }),
    (error: Error) => ({ error: error.message }),
  );
  if (!deployment.isClosed) print(reply);
}

async function end(status: number): Promise<never> {
  await deployment.close();
  rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  process.exit(status);
}

for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"]) process.on(signal, () => void end(0));
process.on("uncaughtException", (error) => {
  console.error(`its supervisor has failed: ${error.stack}`);
  void end(1);
});

print(directory);
let queue = Promise.resolve();
try {
  // Bun's console yields the lines of standard input, and loads faster than node:readline.
  for await (const line of console) if (line !== "") queue = queue.then(() => answer(line));
} finally {
  await end(0);
}
