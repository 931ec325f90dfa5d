/** SIGHUP beside CONFIG REWRITE and ACL SETUSER. secret-reload.test.ts has real nodes. */
import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SecretReload } from "../../../src/app/node/secret-reload.ts";
import { storeUsersInFile } from "../../../src/app/node/stored-users.ts";
import { Config } from "../../../src/config/config.ts";
import { passwordRule } from "../../../src/execution/access/user-lines.ts";
import { Users } from "../../../src/execution/access/users.ts";
import { readUsersFile } from "../../../src/store/directory/users-file.ts";
import { TraceLogger } from "../../sim/cluster/trace-logger.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const folder = mkdtempSync(join(tmpdir(), "dkv-secrets-"));
const file = join(folder, "dkv.conf");

afterAll(() => rmSync(folder, { recursive: true }));

function start(text: string, ...flags: string[]) {
  writeFileSync(file, text);
  const sources = { argv: [file, ...flags], environment: {} };
  const config = Config.load(sources);
  const clock = new SimulatedClock(0);
  const users = new Users({ config, clock, clients: () => [], warn: () => undefined });
  const lines: string[] = [];
  const secrets = new SecretReload(config, sources, new TraceLogger((line) => lines.push(line)));
  secrets.begin(users);
  /** Returns what it has logged. */
  const reload = (edited?: string) => {
    if (edited !== undefined) writeFileSync(file, edited);
    secrets.reload();
    return lines.splice(0).join("\n");
  };
  return { config, users, reload };
}

test.each([
  ["first", "second", "third"],
  ["", "second", ""],
  ["first", "", "third"],
])("SIGHUP does not take CONFIG REWRITE for an edit: %p, %p, %p", (first, written, last) => {
  const { config, reload } = start(`requirepass "${first}"\n`);
  config.set([["requirepass", written]]);
  expect(config.rewrite()).toBeUndefined();
  config.set([["requirepass", last]]);
  expect([reload(), config.get("requirepass")]).toEqual(["", last]);
  reload("requirepass first\n");
  expect(config.get("requirepass")).toBe("first");
});

test("SIGHUP keeps a password of CONFIG SET that CONFIG REWRITE could not put above a flag", () => {
  const { config, reload } = start("", "--requirepass", "flag");
  config.set([["requirepass", "set"]]);
  expect(config.rewrite()).toContain("change it there too");
  expect([reload(), config.get("requirepass")]).toEqual(["", "set"]);
});

test("SIGHUP takes a stored default through the three rounds, and leaves it a password of ACL SETUSER", async () => {
  const { config, users, reload } = start("requirepass old\n");
  const place = { config, fileSystem: new MemoryFileSystem(), directory: "/data" };
  storeUsersInFile(place, users, new TraceLogger(() => undefined));
  await users.store.change(
    () => new Map([["default", `${users.plainDefault} ${passwordRule("extra")}`]]),
  );
  const passwordsAfter = async (text: string) => {
    reload(text);
    await Promise.resolve();
    return ["old", "new", "extra"].filter((word) => users.authenticate("default", word));
  };
  expect(await passwordsAfter("requirepass old\nrequirepass-also new\n")).toEqual([
    "old",
    "new",
    "extra",
  ]);
  expect(await passwordsAfter("requirepass new\nrequirepass-also old\n")).toEqual([
    "old",
    "new",
    "extra",
  ]);
  expect(await passwordsAfter("requirepass new\n")).toEqual(["new", "extra"]);
  expect(readUsersFile(place.fileSystem, "/data")!.lines).toEqual(users.lines);
});
