/** `npm run test:files -- <folder>`: loads each RDB and AOF of a folder, and compares the contents with the JSON file beside it. */

import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { toolEnvironment } from "../../../src/app/tool-environment.ts";
import { OBSTACLE_KINDS } from "../../../src/base/obstacle-kinds.ts";
import { ObstacleError } from "../../../src/rdb/obstacles.ts";
import { checkDirectory } from "../../../src/store/check/check-directory.ts";
import { runTool } from "../../../src/tools/run-tool.ts";
import type { DiskImage } from "../../support/traced-file-system.ts";
import { byPlace, type Contents, type KeyContents, scoreOf } from "./contents.ts";
import { imageOf, StartingNode } from "./starting-node.ts";

const USAGE = `Usage: npm run test:files -- <folder>

Loads each NAME.rdb, NAME.aof and appendonlydir NAME below the folder: by a start beside it, and by dkv import. For an RDB file
the clock is in 2001. What dkv cannot hold has to stop the start, and is then skipped. NAME.json, if it is there, has what the
server must show:

  {"libraries": [code, …], "keys": [{"db", "key", "type", "expiresAtMs", "value"}, …]}

test/migration/load/contents.ts has the form of the values. A key whose value is null has to be skipped.`;

function expectedAt(path: string): Contents {
  const { libraries, keys } = JSON.parse(readFileSync(path, "utf8")) as Contents;
  const withNumbers = (key: KeyContents): KeyContents => {
    if (key.type !== "zset") return key;
    const members = key.value as [string, string][];
    return { ...key, value: members.map(([member, score]) => [member, scoreOf(score)]) };
  };
  const held = keys.filter(({ value }) => value !== null).map(withNumbers);
  return { libraries: libraries.toSorted(), keys: held.sort(byPlace) };
}

function differenceOf(expected: Contents, found: Contents): string | undefined {
  if (!Bun.deepEquals(expected.libraries, found.libraries)) return "the libraries differ";
  for (let index = 0; index < Math.max(expected.keys.length, found.keys.length); index++) {
    const pair = [expected.keys[index], found.keys[index]];
    if (Bun.deepEquals(pair[0], pair[1])) continue;
    const [wanted, got] = pair.map((key) => JSON.stringify(key)?.slice(0, 1000));
    return `expected ${wanted}\n  found ${got}`;
  }
  return undefined;
}

/** Returns a data directory that has the file or directory under Redis's usual name. */
function diskWith(path: string): DiskImage {
  if (path.endsWith(".rdb")) return imageOf({ "dump.rdb": readFileSync(path) });
  if (path.endsWith(".aof")) return imageOf({ "appendonly.aof": readFileSync(path) });
  const files = readdirSync(path).map((name) => [
    `appendonlydir/${name}`,
    readFileSync(join(path, name)),
  ]);
  return imageOf(Object.fromEntries(files));
}

function nodeFor(path: string, disk: DiskImage, ...flags: string[]): StartingNode {
  const node = new StartingNode(disk, ["--redis-compatibility", "7.4", ...flags]);
  // XCLAIM takes no time of delivery from the future, in Redis neither.
  if (!path.endsWith(".rdb")) node.clock.nowMs = Date.now();
  return node;
}

async function afterStart(path: string, notes: string[]): Promise<Contents> {
  let node = nodeFor(path, diskWith(path));
  const found = await node.contents().catch((error) => {
    if (!(error.cause instanceof ObstacleError)) throw error;
    notes.push(`refused (${error.cause.message}); with all skipped:`);
    node = nodeFor(path, diskWith(path), "--import-skip", ...OBSTACLE_KINDS);
    return node.contents();
  });
  const { damage } = checkDirectory({ ...node.parts, onProgress: () => undefined });
  if (damage.length > 0) throw new Error(`dkv check finds ${JSON.stringify(damage)}`);
  return found;
}

async function afterImport(path: string, notes: string[]): Promise<Contents> {
  const node = await nodeFor(path, imageOf({})).start();
  let text = "";
  const output = { write: (more: string | Uint8Array) => (text += more) };
  const words = ["import", path, "-p", `${node.port}`, "--skip", OBSTACLE_KINDS.join()];
  const status = await runTool(words, {
    ...toolEnvironment({ command: "dkv", variables: {}, random: Math.random }),
    ...{ clock: node.parts.clock, stdout: output, stderr: output },
  });
  const found = await node.contents();
  if (status !== 0) throw new Error(text);
  notes.push(...(text.match(/^warning: .*/gm) ?? []).map((line) => `(${line})`));
  return found;
}

/** Returns what there is to say about a file that is right. Throws if it is not. */
async function check(path: string): Promise<string> {
  const notes: string[] = [];
  const jsonPath = `${path.replace(/\.(rdb|aof)$/, "")}.json`;
  const started = await afterStart(path, notes);
  const expected = existsSync(jsonPath) ? expectedAt(jsonPath) : started;
  notes.push(`${started.keys.length} keys,`, existsSync(jsonPath) ? "as expected" : "no JSON file");
  for (const [way, found] of [
    ["a start", started],
    ["dkv import", await afterImport(path, notes)],
  ] as const) {
    const difference = differenceOf(expected, found);
    if (difference !== undefined) throw new Error(`after ${way}: ${difference}`);
  }
  return notes.join(" ");
}

function namesIn(folder: string): string[] {
  const find = (pattern: string) => [...new Bun.Glob(pattern).scanSync(folder)];
  const directories = find("**/*.manifest").map((name) => join(name, ".."));
  const files = find("**/*.{rdb,aof}").filter((name) => !directories.includes(join(name, "..")));
  return [...files, ...directories].sort();
}

const [given] = process.argv.slice(2);
if (given === undefined || given === "--help") {
  console.log(USAGE);
  process.exit(given === undefined ? 2 : 0);
}
const folder = resolve(process.env["INIT_CWD"] ?? ".", given);
const names = namesIn(folder);
let failures = 0;
for (const name of names) {
  const line = await check(join(folder, name)).catch((error) => `FAILED: ${error.message}`);
  if (line.startsWith("FAILED")) failures++;
  console.log(`${name}: ${line}`);
}
console.log(`${names.length - failures} of ${names.length} are right`);
process.exit(failures === 0 && names.length > 0 ? 0 : 1);
