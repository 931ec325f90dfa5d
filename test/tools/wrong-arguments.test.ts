/** A wrong word is often a URI without its option, or the rest of a password. */
import { expect, test } from "bun:test";
import { runTool } from "../support/tool.ts";

const URI = "redis://admin:made-up\nsecret@127.0.0.1:1";

test.each(["cluster status", "import a b", "verify a b", "backup list a", "check a", "playground"])(
  "dkv %s counts surplus arguments, and does not print them",
  async (command) => {
    const { status, stderr } = await runTool([...command.split(" "), URI]);
    expect(status).toBe(2);
    expect(stderr).toMatch(/^error: too many arguments.* but got \d\.\n/);
    expect(stderr).not.toMatch(/made-up|secret/);
  },
);

test.each([
  [["cluster", `--uri=${URI}`, "status"], "unknown option '--uri…'"],
  [["cluster", "status", "--pass=made-up'secret"], "unknown option '--pass…'\n"],
  [["cluster", "-amade-up", "status"], "unknown option '-a…'"],
  [["cluster", "-password=secret", "status"], "unknown option '-p…'"],
  [["cluster", "-yasecret", "finalize"], "unknown option '-y…'"],
  [["cluster", "status", "--password:secret"], "unknown option '--password…'"],
  [["cluster", "status", "-z"], "unknown option '-z'"],
  [["cluster", "-json", "status"], "unknown option '-json'"],
  [["backup", "list", "a", "-json"], "unknown option '-json'"],
  [["cluster", URI, "status"], "unknown command\n"],
  [["backup", "redis://:made-up@secret@host"], "unknown command\n"],
  [["cluster", "mode", URI], "value is invalid for argument"],
  [["cluster", "status", "--passwordsecret"], "unknown option '--password…'"],
  [["cluster", "stats"], "unknown command\n(Did you mean status?)"],
  [["cli", "-p", "secret"], "option '-p, --port <port>' argument is invalid. It must be"],
  [["import", "db:6379,password=secret"], "argument 'source' seems to hold a password"],
  [["check", URI], "argument 'dir' seems to hold a password"],
  [["backup", "list", "a", "--key-file", "secret"], "'--key-file <file>' names no file"],
  [["cluster", "status", "--jsn"], "unknown option '--jsn'\n(Did you mean --json?)"],
  [["cluster", "status", "-json"], "unknown option '-json'"],
])("the error of %j names the wrong word without its password", async (words, expected) => {
  const { status, stderr } = await runTool(words);
  expect(status).toBe(2);
  expect(stderr).toContain(expected);
  expect(stderr.replaceAll("the secret", "")).not.toMatch(/made-up|secret/);
});
