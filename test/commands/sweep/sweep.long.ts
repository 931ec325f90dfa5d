/** No command does much work between two signs of life. main.ts is the same sweep at the manual's limits, on three nodes. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { dkvWith } from "../../support/dkv-program.ts";
import { type ServerProcess, startServer } from "../../support/server-process.ts";
import { SWEPT, Sweep } from "./sweep.ts";
import { REFUSED } from "./written-cases.ts";

/** Above the size of jobs, and below that from which commands are divided. */
const SCALE = { arguments: 6000, keys: 300, elements: 6400, bytes: 1 << 19 };
/** A loop without a sign exceeds this with one tick for each byte, or 50 for each argument or element. */
const TICKS_MAX = 300_000;
/** The server's own work may fall into a silence. */
const TRIES = 3;

let server: ServerProcess;
let sweep: Sweep;

beforeAll(async () => {
  server = await startServer((port, directory) => [
    // The checks of invariants are work that only tests have.
    ...["env", "-u", "DKV_INVARIANTS", ...dkvWith(join(import.meta.dirname, "counted-silence.ts"))],
    ...["--port", `${port}`, "--dir", directory, "--appendfsync", "no", "--maxmemory", "1gb"],
    ...["--engine-warm-up-ms", "0", "--loglevel", "nothing"],
  ]);
  sweep = new Sweep([server.port], SCALE);
  await sweep.observe();
});

afterAll(() => server.stop());

test.each(SWEPT.map((spec) => [spec.name, spec] as const))(
  "%s gives signs of life throughout its large requests",
  async (name, spec) => {
    const results = [];
    for (const run of sweep.runsOf(spec)) {
      let result = await run();
      for (let tries = 1; tries < TRIES && result.silence > TICKS_MAX; tries++)
        result = await run();
      results.push(result);
    }
    const errors = results.map(({ error }) => error);
    expect(results.filter(({ silence, isClosed }) => silence > TICKS_MAX || isClosed)).toEqual([]);
    expect(errors.filter((error) => error?.includes("internal error"))).toEqual([]);
    if (!REFUSED.includes(name))
      expect(errors, "no request succeeds: add one to written-cases.ts").toContain(undefined);
  },
);
