/** What the configuration makes of `rename-command`. */
import { afterAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { Config } from "../../src/config/config.ts";

const directory = fs.mkdtempSync(path.join(os.tmpdir(), "dkv-renames-"));
const file = path.join(directory, "redis.conf");
afterAll(() => fs.rmSync(directory, { recursive: true }));

function load(text: string, flags: readonly string[] = [], environment = {}): Config {
  fs.writeFileSync(file, text);
  return Config.load({ argv: [file, ...flags], environment });
}

test("Config.renamedCommands has the file's, the environment's and the flags' renames in order", () => {
  const config = load(
    'rename-command FLUSHALL ""\nRename-Command config c1\n',
    ["--rename-command", "KEYS", "", "--rename-command c1 c2"],
    { DKV_RENAME_COMMAND: 'FLUSHDB "" debug d1' },
  );
  const variable = "environment variable DKV_RENAME_COMMAND";
  expect(config.renamedCommands).toEqual([
    { from: "FLUSHALL", to: "", place: `${file}:1` },
    { from: "config", to: "c1", place: `${file}:2` },
    { from: "FLUSHDB", to: "", place: variable },
    { from: "debug", to: "d1", place: variable },
    { from: "KEYS", to: "", place: "command line" },
    { from: "c1", to: "c2", place: "command line" },
  ]);
  expect(config.warnings).toEqual([]);
});

test("CONFIG GET and CONFIG SET do not know rename-command, and CONFIG REWRITE keeps its lines", () => {
  const config = load('rename-command KEYS ""\ntimeout 1\nrename-command CONFIG c1\n');
  expect(config.match(["rename*"])).toEqual([]);
  expect(config.set([["rename-command", "GET x"]])).toBe(
    "ERR Unknown option or number of arguments for CONFIG SET - 'rename-command'",
  );
  config.set([["timeout", "2"]]);
  expect(config.rewrite()).toBeUndefined();
  expect(fs.readFileSync(file, "utf8")).toBe(
    'rename-command KEYS ""\ntimeout 2\nrename-command CONFIG c1\n',
  );
});

test("a wrong rename-command ends the start without showing the new name", () => {
  expect(() => load("rename-command KEYS\n")).toThrow("'rename-command ***'\nwrong number");
  expect(() => load("rename-command A b C d\n")).toThrow("'rename-command *** *** *** ***'\nwrong");
  expect(() => load("", [], { DKV_RENAME_COMMAND: "A b C" })).toThrow("wrong number");
  expect(() => load("rename-comand A b\n")).toThrow(
    "'*** *** ***'\nBad directive or wrong number of arguments. Did you mean 'rename-command'?",
  );
});
