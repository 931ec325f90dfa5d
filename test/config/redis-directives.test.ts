/** A configuration file that was written for Redis or Valkey, of whichever release, starts dkv. */
import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { lookUp } from "../../src/config/catalogue.ts";
import { Config } from "../../src/config/config.ts";
import { HARMLESS_BY_REASON, LACKING } from "../../src/config/ignored-directives.ts";
import { SEARCH_OPTIONS } from "../../src/config/module-directives.ts";
import { REDIS_DIRECTIVES } from "../../src/config/redis-directives.ts";

const LIST = fs.readFileSync(path.join(import.meta.dirname, "redis-directives.txt"), "utf8");
const directory = fs.mkdtempSync(path.join(os.tmpdir(), "dkv-directives-"));
afterAll(() => fs.rmSync(directory, { recursive: true }));

/** The lines below the heading that begins so, without their releases. */
function linesOf(heading: string): string[] {
  const section = LIST.split(/^## /m).find((part) => part.startsWith(heading))!;
  const lines = section.split("\n").slice(1).filter(Boolean);
  return lines.map((line) => line.replace(/^\S+ +/, ""));
}

function load(lines: readonly string[]): Config {
  const file = path.join(directory, "redis.conf");
  fs.writeFileSync(file, `${lines.join("\n")}\n`);
  return Config.load({ argv: [file], environment: {} });
}

const inSamples = linesOf("Set in the files");
const known = linesOf("Known to the server");

describe("a file starts dkv that has", () => {
  for (const line of [...inSamples, ...known]) {
    test(line, () => {
      expect(load([line]).warnings.length).toBeLessThan(2);
    });
  }
});

test("all directives together give one warning, which names those without effect", () => {
  const { warnings } = load([...inSamples, ...known]);
  expect(warnings).toHaveLength(1);
  const [title, names] = warnings[0]!.split(": ");
  expect(title).toBe("directives without effect in dkv");
  const withoutEffect = names!.split(", ");
  expect(withoutEffect).toContain("rdbcompression");
  expect(withoutEffect).toContain("log-format");
  expect(withoutEffect).not.toContain("port");
  expect(withoutEffect).not.toContain("daemonize");
  expect(new Set(withoutEffect).size).toBe(withoutEffect.length);
});

test("each directive takes effect, or has a reason why it changes no result, or is refused by name", () => {
  const lines = [...inSamples, ...known, ...linesOf("Of the modules")];
  const names = lines.map((line) => line.split(" ")[0]!);
  const harmless = [...HARMLESS_BY_REASON.values()].flat();
  const placesOf = (name: string): number => {
    const { hasEffect = false, name: canonical = name } = lookUp(name) ?? {};
    const isRefused = LACKING.has(canonical) || canonical === "min-replicas-to-write";
    const reasons = harmless.filter((each) => each === canonical).length;
    return Number(hasEffect) + Number(isRefused) + reasons;
  };
  const all = [...names, ...harmless, ...REDIS_DIRECTIVES.keys(), ...SEARCH_OPTIONS.values()];
  expect(all.filter((name) => placesOf(name) !== 1)).toEqual([]);
  expect(new Set(names).size).toBeGreaterThan(340);
});

test.each([...LACKING])("%s takes only the value that describes dkv", (name, { only, advice }) => {
  const other = only === "yes" ? "no" : "yes";
  expect(() => load([`${name} ${other}`])).toThrow(advice);
  const config = load(only === undefined ? [] : [`${name} "${only}"`]);
  expect(
    config.set([
      ["timeout", "5"],
      [name, other],
    ]),
  ).toContain(`'${name}') - not supported by dkv`);
  expect([config.get("timeout"), config.getString(name)]).toEqual([0, only]);
  if (only !== undefined) expect(config.set([[name, only.toUpperCase()]])).toBeUndefined();
});

test("Valkey's names for the slow log mean Redis's", () => {
  const config = load([
    "commandlog-execution-slower-than 5",
    "commandlog-slow-execution-max-len 7",
  ]);
  expect([config.get("slowlog-log-slower-than"), config.get("slowlog-max-len")]).toEqual([5, 7]);
});
