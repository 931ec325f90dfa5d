/** A word too many is often a URI without its option, or the rest of a password. */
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
