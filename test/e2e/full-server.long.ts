/** What runs on a server that has reached max-data or min-free-disk. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import {
  COMMANDS,
  FLAG_DENYOOM,
  FLAG_NOSCRIPT,
  FLAG_WRITE,
} from "../../src/execution/table/command-table.ts";
import { formsOf } from "../commands/generated/command-forms.ts";
import { ROUTES } from "../commands/generated/extreme-run.ts";
import { SampleValues, sampleKey, typesOf } from "../commands/generated/sample-values.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { type ServerProcess, startServer } from "../support/server-process.ts";

const ELEMENTS = Array.from({ length: 30_000 }, (_, at) => `${at}`);

describe.each([
  ["max-data", "1", "-OOM "],
  ["min-free-disk", "1000000gb", "-MISCONF "],
])("a server at %s", (directive, value, code) => {
  let server: ServerProcess;
  let samples: SampleValues;
  const ask = (...requests: (readonly string[])[]) => askAll(server.port, requests);
  const isRefusal = (reply: unknown) => `${reply}`.startsWith(code);

  beforeAll(async () => {
    server = await startServer((port, directory) => [
      ...[...DKV, "--port", `${port}`, "--dir", directory, "--maxmemory", "256mb"],
    ]);
    samples = await SampleValues.write(server.port, ["paged"]);
    await ask(
      ["ZADD", "large", ...ELEMENTS.flatMap((at) => [at, at])],
      ["RPUSH", "queue", ...ELEMENTS],
    );
    expect(await ask(["CONFIG", "SET", directive, value])).toEqual(["OK"]);
    await until("it is full", async () => isRefusal((await ask(["SET", "new", "1"]))[0]));
  });

  afterAll(() => server?.stop());

  test("runs removals that take several turns", async () => {
    const replies = await ask(
      ["ZREMRANGEBYSCORE", "large", "5000", "+inf"],
      ["RENAME", "queue", "renamed"],
      ["LTRIM", "renamed", "0", "4999"],
      ["ZCARD", "large"],
      ["LLEN", "renamed"],
    );
    expect(replies).toEqual([25_000, "OK", "OK", 5000, 5000]);
  });

  test("runs a script to its end once it has begun to write, or if it has allow-oom", async () => {
    const set = "return redis.call('SET', 'new', 1)";
    const replies = await ask(
      ["EVAL", `redis.call('GET', 'new') ${set}`, "0"],
      ["EVAL", `redis.call('LPOP', 'renamed') ${set}`, "0"],
      ["EVAL", set, "0"],
      ["EVAL", `#!lua flags=allow-oom\n${set}`, "0"],
    );
    expect(replies.map(isRefusal)).toEqual([true, false, true, false]);
    expect([replies[1], replies[3]]).toEqual(["OK", "OK"]);
  });

  test.each(Object.keys(ROUTES))("refuses exactly the writes with denyoom, %s", async (route) => {
    const barred = route === "in a script" ? FLAG_NOSCRIPT : 0;
    const writes = COMMANDS.filter(
      (spec) => spec.has(FLAG_WRITE) && spec.hasKeys && !spec.has(barred),
    );
    const refused: string[] = [];
    for (const spec of writes) {
      const key = sampleKey(typesOf(spec)[0]!, "paged");
      const words = samples.textsOf(formsOf(spec)[0]!.words, key, key);
      if ((await ask(...ROUTES[route]!(words))).some(isRefusal)) refused.push(spec.name);
    }
    expect(refused).toEqual(
      writes.filter((spec) => spec.has(FLAG_DENYOOM)).map(({ name }) => name),
    );
  });
});
