/** Users in `aclfile` and in `user` lines: which files start dkv, and what is written back. */
import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import * as fc from "fast-check";
import { Config } from "../../../src/config/config.ts";
import {
  loadUsers,
  rewriteConfiguration,
  saveUsers,
} from "../../../src/execution/access/configured-users.ts";
import {
  applyRules,
  BadRule,
  hashOf,
  parseRules,
  UserRules,
} from "../../../src/execution/access/rules.ts";
import { NO_USER, type User } from "../../../src/execution/access/user.ts";
import { Users } from "../../../src/execution/access/users.ts";
import type { Client } from "../../../src/execution/client.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import { DkvProcess } from "../../support/dkv-process.ts";
import { ManagedDkv, runDkv } from "../../support/managed-dkv.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { ruleLists } from "./random-rules.ts";

const directory = fs.mkdtempSync(path.join(os.tmpdir(), "dkv-users-"));
afterAll(() => fs.rmSync(directory, { recursive: true }));

let files = 0;
function write(content: string | Buffer): string {
  const file = path.join(directory, `${files++}.conf`);
  fs.writeFileSync(file, content);
  return file;
}
const writeLines = (...lines: string[]) => write(`${lines.join("\n")}\n`);

function start(...argv: string[]) {
  const config = Config.load({ argv, environment: {} });
  const warnings: string[] = [];
  const clock = new SimulatedClock(1);
  const users = new Users({
    config,
    clock,
    clients: () => [],
    warn: (text) => warnings.push(text),
  });
  const rewrite = () => rewriteConfiguration(config, users.configured, users.lines);
  return { config, users, warnings, rewrite };
}

const HASH = `#${hashOf("secret")}`;

describe("a user line", () => {
  test.each([
    ["", "user default on nopass ~* &* +@all"],
    ["", "user default on nopass sanitize-payload ~* &* alldbs +@all"],
    ["", "USER default ON allkeys allchannels allcommands NOPASS"],
    ["acl-pubsub-default allchannels", "user default on nopass %rw~* +@all"],
    ["requirepass secret", `user default on sanitize-payload ${HASH} ~* &* +@all`],
    ["requirepass secret", "user default on >secret ~* &* +@all"],
  ])("that only repeats requirepass defines no user: %s / %s", (other, line) => {
    const { users, warnings } = start(writeLines(line, other));
    expect([users.configured, warnings]).toEqual([undefined, []]);
  });

  test.each([
    "user Default on >secret ~* &* +@all",
    "user default off >secret ~* &* +@all",
    "user default on >secret >second ~* &* +@all",
    "user default on >secret &* +@all",
    "user default on >secret ~* +@all",
    "user default on >secret %R~* &* +@all",
    "user default on >secret ~* &* +@all -flushall",
  ])("that restricts or adds anything defines one: %s", (line) => {
    expect(start(writeLines(line, "requirepass secret")).users.configured?.size).toBe(1);
  });

  test.each(["+@all", "+get"])("with nopass and %s leaves requirepass in force", (rule) => {
    const line = `user default on nopass ~* &* ${rule}`;
    const { users, warnings } = start(writeLines("requirepass secret", line));
    expect(users.newcomer).toBe(NO_USER);
    expect(users.authenticate("default", "secret")).toBeDefined();
    expect(warnings).toEqual([expect.stringContaining("clients need the password")]);
  });

  test("with another password overrides requirepass, and the log says so", () => {
    const { users, warnings } = start(writeLines("requirepass a", "user default on >secret"));
    expect(users.authenticate("default", "a")).toBeUndefined();
    expect(warnings).toEqual([expect.stringContaining("requirepass has no effect")]);
  });

  test.each([
    ["user other on >secret", true],
    ["user default on >secret", false],
    ["user default off", false],
  ])("ends protected mode only if it closes default: %s", (line, isProtected) => {
    expect(start(writeLines(line)).users.isProtected).toBe(isProtected);
  });

  test("may be a flag, also as one argument", () => {
    const { users } = start("--user", "a", "on", ">pä", "--user", "b on >q (+get ~k)");
    expect(users.authenticate("a", Buffer.from("pä").toString("latin1"))?.name).toBe("a");
    expect(users.authenticate("b", "q")?.rules.selectors.length).toBe(2);
  });

  test.each([
    [["user"], "wrong number of arguments"],
    [['user "" on'], "can't be empty"],
    [["user a on -flushal"], "'-flushal': Unknown command"],
    [["user a on hush"], "a password begins with >"],
    [["user a on (>hush)"], "Syntax error"],
    [["user a on >hush db=0"], "cannot limit a user to databases"],
    [["user a >hush", "user a on"], "Duplicate user"],
    [["user a >hush", "aclfile /users.acl"], "not in both"],
    [["usr a >hush"], "Did you mean 'user'"],
  ])("that is wrong ends the start, and shows no password: %j", (lines, reason) => {
    const file = writeLines(...lines);
    expect(() => start(file)).toThrow(reason);
    expect(() => start(file)).not.toThrow("hush");
  });
});

describe("CONFIG REWRITE", () => {
  test("keeps a line that repeats requirepass until that changes", () => {
    const line = `user default on ${HASH} ~* &* +@all`;
    const file = writeLines("requirepass secret", line);
    const { config, rewrite } = start(file);
    rewrite();
    expect(fs.readFileSync(file, "utf8")).toContain(line);
    config.set([["requirepass", "new"]]);
    expect(rewrite()).toBeUndefined();
    expect(start(file).users.authenticate("default", "new")).toBeDefined();
  });

  test("removes a line that would take the channels from default at the next start", () => {
    const file = writeLines("acl-pubsub-default allchannels", "user default on nopass ~* +@all");
    const { config, rewrite } = start(file);
    config.set([["acl-pubsub-default", "resetchannels"]]);
    rewrite();
    expect(start(file).users.newcomer.isUnrestricted).toBe(true);
  });

  test("writes the current users in place of the lines", () => {
    const file = writeLines("user old on >secret", "timeout 3");
    const { users, rewrite } = start(file);
    const rules = applyRules(new UserRules(false), ["on", ">a", '~"q', "(+get ~a) &b)"]);
    users.install(new Map([["new", rules.text()]]));
    expect(rewrite()).toBeUndefined();
    expect(start(file).users.lines).toEqual(users.lines);
  });

  test("names a line outside of the file that would undo a change", () => {
    const included = writeLines(`user default on ${HASH} ~* &* +@all`);
    const plain = start(writeLines("requirepass secret", `include ${included}`));
    plain.config.set([["requirepass", "new"]]);
    expect(plain.rewrite()).toContain(`line at ${included}:1`);
    const flagged = start(writeLines("user default off"), "--user", "a", "on");
    expect(flagged.rewrite()).toBeUndefined();
    flagged.users.install(new Map());
    expect(flagged.rewrite()).toContain("line at command line");
  });
});

describe("aclfile", () => {
  const SAVED = `user default on nopass ~* &* +@all\nuser u on ${HASH} ~a* resetchannels -@all +@read (~b resetchannels -@all +get)\n`;
  const OF_LATER = SAVED.replaceAll(" on ", " on sanitize-payload ");

  test.each([
    ["Redis 7.0", SAVED],
    ["Redis 8", OF_LATER.replace("+@read", "+@read +@graph -ft.sugadd +arset")],
    [
      "Valkey 9",
      OF_LATER.replace(/ [+-]@all/g, " alldbs$&").replace("+@read", "+@read -commandlog"),
    ],
    ["Notepad", `\ufeff# users\r\n\r\n${SAVED.replaceAll("\n", " \r\n").replace(" u ", "\tu  ")}`],
    ["PowerShell", Buffer.from(`\ufeff${SAVED.trimEnd()}`, "utf16le")],
  ])("loads as %s saves it", (_, content) => {
    const user = start("--aclfile", write(content)).users.authenticate("u", "secret")!;
    expect(user.rules.text("shown")).toEndWith(SAVED.slice(SAVED.indexOf("~a*"), -1));
  });

  test("without default leaves requirepass in force", () => {
    const { users } = start("--aclfile", write(""), "--requirepass", "secret");
    expect([users.configured?.size, users.newcomer]).toEqual([0, NO_USER]);
  });

  test("with more than 4 MiB of rules ends the start", () => {
    const file = write(`user u ~${"k".repeat(4 * 2 ** 20)}`);
    expect(() => start("--aclfile", file)).toThrow("more than 4194304 bytes");
  });

  test("takes back what ACL SAVE writes, whatever text the rules have", async () => {
    const config = start("--aclfile", write("")).config;
    const odd = fc.string({
      unit: fc.constantFrom(...`~%&+()"'\\*R \t#>a`, "\xc3\xa0", "\xc2\x85"),
      maxLength: 7,
    });
    const words = fc.array(
      fc.oneof(
        odd,
        odd.map((text) => `(~${text})`),
        ruleLists.map(([rule]) => rule!),
      ),
    );
    const check = (given: string[], hasAllChannels: boolean) => {
      const rules = new UserRules(hasAllChannels);
      for (const word of given) {
        try {
          applyRules(rules, [word]);
        } catch (error) {
          if (!(error instanceof BadRule)) throw error;
        }
      }
      expect(parseRules(rules.text(), !hasAllChannels).text("shown")).toBe(rules.text("shown"));
      saveUsers(config, new Map([["\xc3\xa4", rules.text()]]));
      expect([...loadUsers(config, () => undefined)]).toEqual([["\xc3\xa4", rules.text()]]);
    };
    await fc.assert(fc.property(words, fc.boolean(), check), { seed: 1, numRuns: 150 });
  });

  test("with a rule that is no text ends the start, which a comment does not", () => {
    const file = write(Buffer.from("# für\nuser a on >hüsh\n", "latin1"));
    expect(() => start("--aclfile", file)).toThrow(`errors: ${file}:2: This line is not text`);
    expect(() => start("--aclfile", file)).toThrow("write ? for such a byte");
    expect(() => start("--aclfile", file)).not.toThrow(/>h|:1:/);
  });

  test("and CONFIG REWRITE keep their file if the next start could not read a rule", () => {
    const lines = new Map([["u", "on ~\xff*"]]);
    const [acl, conf] = [write("user u on\n"), `${write("")}.conf`];
    fs.writeFileSync(conf, "user u on\n");
    expect(() => saveUsers(start("--aclfile", acl).config, lines)).toThrow("user u is not text");
    const config = Config.load({ argv: [conf], environment: {} });
    expect(rewriteConfiguration(config, new Map(), lines)).toContain("user u is not text");
    expect(fs.readFileSync(conf, "utf8")).toBe("user u on\n");
    expect(fs.readFileSync(acl, "utf8")).not.toContain("~");
  });

  test("that is malformed or missing ends the start, and ACL LOAD then changes nothing", async () => {
    const bad = "user a on >hush\nuser b hush\nuser a\nusers c\nuser d (+get\n";
    const file = write("user kept on >p ~* +@read\n");
    const server = await ManagedDkv.start(["--aclfile", file]);
    const client = await RawConnection.open(server.port);
    try {
      await askValue(client, "ACL", "SETUSER", "added");
      await askValue(client, "CONFIG", "SET", "requirepass", "secret");
      expect(await askValue(client, "ACL", "SAVE")).toBe("OK");
      expect(fs.readFileSync(file, "utf8")).toStartWith(
        `user added off resetchannels -@all\nuser default on ${HASH} ~* &* +@all\n`,
      );
      fs.writeFileSync(file, bad);
      const error = `${await askValue(client, "ACL", "LOAD")}`;
      expect(error.match(/(?<=conf:)\d/g)).toEqual(["2", "3", "4", "5"]);
      expect(await askValue(client, "ACL", "USERS")).toEqual(["added", "default", "kept"]);
      fs.writeFileSync(file, "user a on\n");
      expect(await askValue(client, "ACL", "LOAD")).toBe("OK");
      expect(await askValue(client, "ACL", "USERS")).toEqual(["a", "default"]);
      fs.rmSync(file);
      expect(await askValue(client, "ACL", "LOAD")).toStartWith("-ERR Error loading ACLs");
    } finally {
      client.close();
      await server.dispose();
    }
    const place = ["--bind", "127.0.0.1", "--port", `${server.port}`, "--dir", `${directory}/data`];
    const result = await runDkv([...place, "--aclfile", write(bad)]);
    expect(JSON.stringify(result)).toContain("Aborting the start because of ACL errors");
    expect(JSON.stringify(result)).not.toContain("hush");
  });
});

test("Users.restore gives a client the current rights of its former user, or closes it", () => {
  const { users } = start(writeLines("user kept on +get", "user gone on"));
  const [kept, gone] = [users.named("kept")!, users.named("gone")!];
  const restored = (before: User) => {
    const client = { user: users.newcomer, isClosing: false } as Client;
    users.restore(client, before);
    return [client.user.text, client.isClosing];
  };
  users.install(new Map([["kept", "on +set"]]));
  expect([restored(kept), restored(gone)]).toEqual([
    ["on +set", false],
    [NO_USER.text, true],
  ]);
});

test("a requirepass that is added later closes a server whose stored default has no password", async () => {
  const place = { directory: `${directory}/stored`, arguments: [] };
  const open = await DkvProcess.start(place);
  try {
    expect(await askAll(open.port, ["ACL SETUSER default -flushall".split(" ")])).toEqual(["OK"]);
  } finally {
    await open.kill();
  }
  const closed = await DkvProcess.start({ ...place, arguments: ["--requirepass", "secret"] });
  try {
    expect(await askAll(closed.port, [["PING"], ["AUTH", "secret"], ["FLUSHALL"]])).toEqual([
      expect.stringContaining("NOAUTH"),
      "OK",
      expect.stringContaining("NOPERM"),
    ]);
  } finally {
    await closed.kill();
  }
});
