/**
 * The process behind start() of clients/start.mjs: `bun supervisor.ts <directory to make>`.
 *
 * Each line of its standard input is a Request as JSON, and gets one line of reply: the state of the deployment, or
 * `{ error }`. The input ends with stop() or with the parent, however that dies. Then the nodes are killed and the directory
 * is removed.
 */
import { mkdirSync, rmSync } from "node:fs";
import { createInterface } from "node:readline";
import { Deployment, type Plan } from "./deployment.ts";

type Request =
  | { readonly kind: "open"; readonly plan: Plan }
  | { readonly kind: "writer" | "killWriter" }
  | { readonly kind: "kill" | "start"; readonly index: number };

const OWNER_ONLY = 0o700;

const directory = process.argv[2]!;
const deployment = new Deployment(directory);

/** Resolves with the index of the node that the request has found, if it looks for one. */
async function run(request: Request): Promise<number | undefined> {
  switch (request.kind) {
    case "writer":
      return deployment.writer();
    case "killWriter":
      return deployment.killWriter();
    case "open":
      mkdirSync(directory, { mode: OWNER_ONLY });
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
  if (!deployment.isClosed) process.stdout.write(`${JSON.stringify(reply)}\n`);
}

async function end(status: number): Promise<never> {
  await deployment.close();
  rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  process.exit(status);
}

for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"]) process.on(signal, () => void end(0));
process.on("uncaughtException", (error) => {
  process.stderr.write(`${error.stack}\n`);
  void end(1);
});
for (const output of [process.stdout, process.stderr]) output.on("error", () => void end(0));

let queue = Promise.resolve();
createInterface({ input: process.stdin })
  .on("line", (line) => {
    queue = queue.then(() => answer(line));
  })
  .on("close", () => void end(0));
