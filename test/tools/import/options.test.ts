import { expect, test } from "bun:test";
import { sourceServer } from "../../../src/tools/client/source-options.ts";
import type { ToolEnvironment } from "../../../src/tools/environment.ts";
import { runTool } from "../../../src/tools/run-tool.ts";
import { ProgressLine } from "../../../src/tools/terminal/progress-line.ts";

function environmentOf(variables: Record<string, string> = {}, isTTY = false) {
  const state = { nowMs: 0, text: "" };
  const output = { isTTY, columns: 60, write: (text: string) => (state.text += text) };
  const environment = {
    command: "dkv",
    variables,
    clock: { monotonicMs: () => state.nowMs, wallMs: () => 0 },
    fileSystem: { exists: () => false },
    onStop: () => () => undefined,
    stdout: output,
    stderr: output,
  } as unknown as ToolEnvironment;
  return { state, environment };
}

test.each([
  ["dump.rdb --follow", "--follow is for a running server, not for files"],
  ["dump.rdb --source-cacert ca.pem", "--source-cacert is for a running server"],
  ["dump.rdb --skip modules,streams", "The kinds are modules, arrays"],
  ["dump.rdb -u redis://127.0.0.1/3", "--uri names a database"],
  ["http://:secret@127.0.0.1", "a URL begins with redis://"],
  ["http://127.0.0.1", "the source is not of the form redis[s]://"],
  ["ann:secret@127.0.0.1:1", "a URL begins with redis://"],
  ["127.0.0.1:1", "A server is given as redis://host:port."],
  ["dump.rdb -h redis://:secret@127.0.0.1", "seems to hold a password"],
  ["dump.rdb -h redis://127.0.0.1", "Give a URL with --uri"],
  ["redis://127.0.0.1 --source-insecure", "Begin the URL with rediss://."],
])("import %s is refused before it connects", async (line, message) => {
  const { state, environment } = environmentOf();
  expect(await runTool(["import", ...line.split(" ")], environment)).toBe(2);
  expect(state.text).toContain(message);
  expect(state.text).not.toContain("secret");
});

test("a source's password comes from its URL or DKV_SOURCE_AUTH, never from the target's", () => {
  const optionsOf = (url: string, variables: Record<string, string>) =>
    sourceServer(url, {}, environmentOf(variables).environment).options;
  const both = { DKV_SOURCE_AUTH: "source", DKV_CLI_AUTH: "target" };
  expect(optionsOf("redis://ann:@h", both)).toMatchObject({ user: "ann", password: "source" });
  expect(optionsOf("redis://:p%40@h", both)).toMatchObject({ user: undefined, password: "p@" });
  expect(optionsOf("redis://h", { DKV_CLI_AUTH: "target" }).password).toBe("");
  expect(optionsOf("rediss://h", {}).tls).toEqual({ rejectUnauthorized: true });
});

test("ProgressLine writes a line every five seconds, with the time left at the recent pace", () => {
  const { state, environment } = environmentOf();
  const line = new ProgressLine(environment, "copying");
  for (let second = 1; second <= 100; second++) {
    state.nowMs = second * 1000;
    line.show(second <= 50 ? second * 10 : 450 + second, 1000, () => `${second} keys`);
  }
  const lines = state.text.trimEnd().split("\n");
  expect(lines).toHaveLength(20);
  expect(lines[0]).toBe("copying: 5%, 5 keys, 1m 35s left");
  expect(lines[19]).toBe("copying: 55%, 100 keys, 7m 30s left");
});

test("ProgressLine stays within one line of a terminal, and erases it", () => {
  const { state, environment } = environmentOf({}, true);
  const line = new ProgressLine(environment, "copying");
  state.nowMs = 1000;
  line.show(1, 4, () => "1,204,311 keys of all");
  line.clear();
  expect(state.text).toBe(
    "\r\x1b[Kcopying ██████░░░░░░░░░░░░░░░░░░ 25%, 1,204,311 keys of all\r\x1b[K",
  );
});
