/** A secret in each option and argument of each tool, as --help lists them. No output may have it. */
import { afterAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DKV } from "../support/dkv-program.ts";
import { freePort } from "../support/ports.ts";
import { runProgram } from "../support/tool.ts";

const SECRET = "Tr0ubador";
const CARRIERS = [`127.0.0.1:1,password=${SECRET}`, `requirepass=${SECRET}`, `x://u:${SECRET}@h`];
/** A bare secret cannot be told from these, and errors have to name them. */
const NAMES =
  /^(hosts?\d?|file|paths?|dir|folder|place|repository|names?|machine|address|url|source|target|id|node|set)$/;
/** These take any text, and send it to a server. */
const TEXTS = /^(password|pattern|words)$/;
/** They read the server's configuration, which has its own test. */
const SERVERS = ["server", "gateway", "users"];

const cwd = fs.mkdtempSync(join(tmpdir(), "dkv-misplaced-"));
afterAll(() => fs.rmSync(cwd, { recursive: true }));
const env = { ...process.env, DKV_CLI_HISTORY: "/dev/null" };
const closedPort = `${freePort()}`;

async function outputOf(words: readonly string[], input = ""): Promise<string> {
  const { stdout, stderr } = await runProgram([...DKV, ...words], { cwd, env, input });
  return stdout + stderr;
}

interface Tool {
  readonly words: readonly string[];
  readonly help: string;
}

async function toolsOf(words: readonly string[]): Promise<Tool[]> {
  const help = await outputOf([...words, "--help"]);
  const sections = help.match(/^Commands.*\n(?: .*\n)+/gm)?.join("") ?? "";
  const names = (sections.match(/^ {2}[a-z]+/gm) ?? []).map((name) => name.trim());
  const tools: Tool[] = names.length === 0 ? [{ words, help }] : [];
  for (const name of names.filter((each) => ![...SERVERS, "help"].includes(each)))
    tools.push(...(await toolsOf([...words, name])));
  return tools;
}

/** Returns each place for a value, with the command line that has `value` there. */
function placesOf({ words, help }: Tool) {
  const usage = /^Usage: .*\[options\](.*)/m.exec(help)?.[1] ?? "";
  const operands = usage.match(/[<[][\w.]+[>\]]/g) ?? [];
  const port = help.includes("-p, --port") ? ["-p", closedPort] : [];
  const filled = operands.filter((each) => each.startsWith("<")).map((_, index) => `a${index}`);
  const options = [...help.matchAll(/^ {2}(?:-\w, )?(--?[\w-]+) [<[]([^>\]]+)/gm)];
  return [
    ...options.map(([, flag, kind]) => ({
      name: `${flag} ${kind}`,
      kind: kind!,
      lineWith: (value: string) => [...words, ...port, flag!, value, ...filled],
    })),
    ...operands.map((operand, index) => ({
      name: `${words.join(" ")} ${operand}`,
      kind: /\w+/.exec(operand)![0],
      lineWith: (value: string) => [...words, ...port, ...filled.toSpliced(index, 1, value)],
    })),
  ];
}

test("no tool prints a secret that is typed in place of another value", async () => {
  const tools = await toolsOf([]);
  const places = new Map(tools.flatMap(placesOf).map((place) => [place.name, place]));
  expect(places.size).toBeGreaterThan(100);
  const shown: string[] = [];
  for (const [index, { name, kind, lineWith }] of [...places.values()].entries()) {
    if (TEXTS.test(kind)) continue;
    const isOfSecret = /(key|password|credentials)(-file)? /.test(name);
    const values = [CARRIERS[index % CARRIERS.length]!];
    if (isOfSecret || !NAMES.test(kind)) values.push(SECRET);
    for (const value of values) {
      const output = await outputOf(lineWith(value));
      if (output.includes(SECRET)) shown.push(`${lineWith(value).join(" ")}: ${output}`);
    }
  }
  expect(shown).toEqual([]);
  expect(fs.readdirSync(cwd).join()).not.toContain(SECRET);
}, 600_000);
