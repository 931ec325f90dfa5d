/**
 * Damaged JSON and damaged paths. The scanner agrees with JSON.parse. A path gets an error with its offset, or has the same
 * matches in text as in trees. Runs: DKV_FUZZ_RUNS (default 8); a failure prints its seed.
 */
import { expect, test } from "bun:test";
import { isUtf8 } from "node:buffer";
import { DEPTH_MAX, lastingText } from "../../src/base/json/json-text.ts";
import { CommandError } from "../../src/base/reply-errors.ts";
import { atOnce, type Job } from "../../src/store/jobs/job.ts";
import { parsePath } from "../../src/store/types/json/path.ts";
import { JsonReader } from "../../src/store/types/json/reader.ts";
import { JsonScanner } from "../../src/store/types/json/scanner.ts";
import { JsonSelection } from "../../src/store/types/json/selection.ts";
import type { JsonValue } from "../../src/store/types/json/stored-form.ts";
import { loadDocument } from "../../src/store/types/json/whole-text.ts";
import { randomPath, randomValue, textOf } from "../model/json-values.ts";
import { SimRandom } from "../sim/random.ts";
import { Disk, openOn } from "../store/door-support.ts";

const FIRST_SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);
const SEEDS = Array.from(
  { length: Number(process.env["DKV_FUZZ_RUNS"] ?? 8) },
  (_, at) => FIRST_SEED + at,
);
const TIMEOUT_MS = 3_600_000;
const JSON_TOKENS =
  String.raw`{ } [ ] " , : \ - . 0 00000 e9 E-7 e+400 1e15, "a":1, "\u0061":2, \/ \u001F \u00e9 \ud83d \ude00 \ud83d\ude00 12345678901234567890`.split(
    " ",
  );
const PATH_TOKENS =
  String.raw`$ @ . .. * [ ] ( ) ? ' " , : - \ 1 && || == != <= ..* [?@=~"^.?x"] [?@.a==$.b] [?(@<'é')] [?@[0]=~@[1]] [?@==@] 99999999999999999999`.split(
    " ",
  );

function damaged(random: SimRandom, text: string, tokens: readonly string[]): Buffer {
  let bytes = Buffer.from(text);
  for (let left = random.below(4); left > 0; left--) {
    const at = random.chance(0.2) ? bytes.length : random.below(bytes.length + 1);
    const added = random.chance(0.1)
      ? random.bytes(1)
      : Buffer.from(random.pick([...tokens, " ", "\r\n", ""]));
    bytes = Buffer.concat([bytes.subarray(0, at), added, bytes.subarray(at + random.below(2))]);
  }
  return bytes;
}

/** Returns undefined for an error with an offset within the input. */
function unlessRefused<T>(input: Buffer, parse: () => T): T | undefined {
  try {
    return parse();
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    expect(Number(/ at offset (\d+): /.exec(error.reply)?.[1])).toBeWithin(0, input.length + 1);
    return undefined;
  }
}

function normalOf(input: Buffer, stepBytes: number): string {
  const scanner = new JsonScanner([input.subarray(0, 3), input.subarray(3)], DEPTH_MAX);
  while (!scanner.scan(stepBytes));
  return `${scanner.text}`;
}

function isValid(input: Buffer): boolean {
  try {
    JSON.parse(`${input}`);
  } catch {
    return false;
  }
  const scalars = `${input}`.match(/"(?:\\.|[^"\\])*"|\d[\d.eE+-]*/g) ?? [];
  const isInRange = (text: string) =>
    text[0] === '"' ? JSON.parse(text).isWellFormed() : Number.isFinite(Number(text));
  return isUtf8(input) && scalars.every(isInRange);
}

test(
  "JsonScanner takes what JSON.parse takes, keeps its value, and may pause anywhere",
  () => {
    for (const seed of SEEDS) {
      const random = new SimRandom(seed);
      for (let left = 1000; left > 0; left--) {
        const input = damaged(random, textOf(randomValue(random, random.below(100))), JSON_TOKENS);
        const normal = unlessRefused(input, () => normalOf(input, 1 + random.below(50)));
        const label = `seed ${seed}: ${input}`;
        expect(normal !== undefined, label).toBe(isValid(input));
        if (normal === undefined) continue;
        expect(JSON.parse(normal), label).toEqual(JSON.parse(`${input}`));
        expect(normalOf(Buffer.from(normal), Infinity), label).toBe(normal);
      }
    }
  },
  TIMEOUT_MS,
);

test(
  "a path is refused, or has the same matches in text as in trees",
  async () => {
    const store = await openOn(new Disk());
    const { json } = store;
    for (const seed of SEEDS)
      await store.runUnit(() => {
        const random = new SimRandom(seed);
        const plain = new Map(["a", "b"].map((name) => [name, randomValue(random, 6000)]));
        const text = lastingText(textOf(plain));
        store.select(Buffer.from("k"), 0, 1);
        json.open().replace(text);
        atOnce(json.build());
        for (let left = 200; left > 0; left--) {
          const input = damaged(random, randomPath(random, plain).text, PATH_TOKENS);
          const path = unlessRefused(input, () => parsePath(input.toString("latin1")));
          if (path === undefined) continue;
          const matchesIn = (root: JsonValue): string[] => {
            const texts: string[] = [];
            const selection = new JsonSelection(new JsonReader(json.trees), root);
            atOnce(
              selection.visit(path, ({ value }) => texts.push(`${json.textOf(value)}`) > 1000),
            );
            return texts;
          };
          expect(matchesIn(json.value!), `seed ${seed}: ${input}`).toEqual(matchesIn(text));
        }
        json.save();
      });
    await store.close();
  },
  TIMEOUT_MS,
);

test(
  "loadDocument takes what the scanner takes, wherever the text is divided",
  async () => {
    const store = await openOn(new Disk());
    const target = Buffer.from("doc");
    const load = async (pieces: Buffer[]) => {
      const steps = (job: Job) => loadDocument(job, store.json, pieces);
      let text = "";
      await store.runUnit(() => {
        store.jobs
          .run({ sources: [], target, size: 0, steps }, { name: () => "", isGone: () => false })
          .save(0);
        text = `${store.json.textOf(store.json.open().value!)}`;
      });
      return text;
    };
    for (const seed of SEEDS) {
      const random = new SimRandom(seed);
      for (let left = 40; left > 0; left--) {
        const spaces = " ".repeat(random.between(4080, 4100));
        const text = textOf(randomValue(random, random.below(60))).replace(
          /[[{]|(?<=[:,])"/g,
          (start) =>
            random.chance(0.5) ? start : start + spaces + (start === '"' ? "😀\\ud83d\\ude00" : ""),
        );
        const input = damaged(random, text, JSON_TOKENS);
        const cut = random.below(input.length + 1);
        const loaded = await load([input.subarray(0, cut), input.subarray(cut)]).catch(
          (error) => error.reply,
        );
        if (isValid(input))
          expect(JSON.parse(loaded), `seed ${seed}`).toEqual(JSON.parse(`${input}`));
        else expect(loaded, `seed ${seed}`).toStartWith("ERR invalid JSON");
      }
    }
    await store.close();
  },
  TIMEOUT_MS,
);
