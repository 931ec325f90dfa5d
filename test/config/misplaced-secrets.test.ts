/** Each secret directive, typed in each wrong place: the start is refused, and the error does not have the secret. */
import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { StartupError } from "../../src/base/errors.ts";
import { ALL_NAMES, lookUp } from "../../src/config/catalogue.ts";
import { Config } from "../../src/config/config.ts";
import { DIRECTIVE_NAMES, DIRECTIVES } from "../../src/config/directives.ts";
import { firstSecretIn, looksLikePath } from "../../src/config/mistakes/misplaced-secrets.ts";
import { plannedLine } from "../../src/config/sources.ts";
import { toVariable } from "../../src/config/variables.ts";
import { readConfiguredUsers } from "../../src/execution/access/configured-users.ts";
import { CommandNames } from "../../src/execution/table/command-names.ts";

const SECRETS = DIRECTIVE_NAMES.filter((name) => DIRECTIVES[name].isSecret);
/** A word of the dictionary, one with capitals and digits, and one of base64. */
const PLANTED = ["troubador", "Tr0ubador", "ab/Tr0ubador+x=="];
const SHOWN = /ubador/;

const directory = fs.mkdtempSync(join(tmpdir(), "dkv-misplaced-"));
afterAll(() => fs.rmSync(directory, { recursive: true }));

function file(text: string): string {
  fs.writeFileSync(join(directory, "dkv.conf"), `${text}\n`);
  return join(directory, "dkv.conf");
}

type Start = string[] | Record<string, string>;

/** Returns the error with which a server refuses these arguments or variables. */
function refusalOf(start: Start): string {
  const [argv, environment] = Array.isArray(start) ? [start, {}] : [[], start];
  try {
    const config = Config.load({ argv, environment });
    readConfiguredUsers(config, () => undefined);
    new CommandNames(config.renamedCommands);
  } catch (error) {
    if (error instanceof StartupError) return error.message;
    throw error;
  }
  throw new Error(`the server starts with ${JSON.stringify(start)}`);
}

const image = (flags: string) => ({ DKV_IMAGE_VARIABLES: "apply", REDIS_ARGS: flags });

const PLACES: Record<string, (name: string, secret: string) => Start> = {
  "after = in a file": (name, secret) => [file(`${name}=${secret}`)],
  "after : in a file": (name, secret) => [file(`${name}:${secret}`)],
  "after : and a space in a file": (name, secret) => [file(`${name}: ${secret}`)],
  "joined to its name in a file": (name, secret) => [file(name + secret)],
  "as a variable in a file": (name, secret) => [file(`${toVariable(name)}=${secret}`)],
  "as a flag in a file": (name, secret) => [file(`--${name} ${secret}`)],
  "after a mistyped name in a file": (name, secret) => [file(`${name}x ${secret}`)],
  "with an open quote in a file": (name, secret) => [file(`${name} "${secret}`)],
  "alone with an open quote in a file": (_, secret) => [file(`"${secret}`)],
  "alone on a line": (_, secret) => [file(`port 1\n${secret}`)],
  "before its name": (name, secret) => [file(`${secret} ${name}`)],
  "on the line of another directive": (name, secret) => [file(`bind ::1 ${name} ${secret}`)],
  "in an included file": (name, secret) => ["--include", file(`${name}=${secret}`)],
  "alone in an included file": (_, secret) => ["--include", file(secret)],
  "in the ACL file": (name, secret) => ["--aclfile", file(`${name} ${secret}`)],
  "as a rule of a user": (_, secret) => ["--user", "app", "on", secret],
  "as a command to rename": (_, secret) => ["--rename-command", secret, ""],
  "as the first argument": (_, secret) => [secret],
  "as the first argument, after =": (name, secret) => [`${name}=${secret}`],
  "as the first arguments, without dashes": (name, secret) => [name, secret],
  "as the file to include": (_, secret) => ["--include", secret],
  "after the file": (_, secret) => [file(""), secret],
  "after the file, after =": (name, secret) => [file(""), `${name}=${secret}`],
  "after one dash": (name, secret) => [`-${name}=${secret}`],
  "joined to its flag": (name, secret) => [`--${name}${secret}`],
  "joined to its flag by :": (name, secret) => [`--${name}:${secret}`],
  "after a mistyped flag": (name, secret) => [`--x${name}`, secret],
  "with an open quote in a flag": (name, secret) => [`--${name} "${secret}`],
  "as the port": (_, secret) => ["--port", secret],
  "as a variable's port": (_, secret) => ({ DKV_PORT: secret }),
  "in place of its file": (name, secret) => ({ [`${toVariable(name)}_FILE`]: secret }),
  "in a mistyped variable": (name, secret) => ({ [`${toVariable(name)}X`]: secret }),
  "in another variable": (name, secret) => ({ DKV_BIND: `::1 ${name} ${secret}` }),
  "in the flags of an image": (name, secret) => image(`--bind ::1 ${name} ${secret}`),
  "in place of an image's file": (_, secret) => ({ ...image(""), REDIS_PASSWORD_FILE: secret }),
  "in the address of ZooKeeper": (_, secret) => ["--zookeeper", `dkv:${secret}@zk1/dkv`],
  "in the address of a master": (_, secret) => ["--replicaof", `redis://:${secret}@db`, "1"],
};

test.each(Object.entries(PLACES))("a secret %s is refused, and not shown", (_, startOf) => {
  for (const name of SECRETS)
    for (const secret of PLANTED) expect(refusalOf(startOf(name, secret))).not.toMatch(SHOWN);
});

test("a secret whose flag lacks its dashes is refused after any other flag", () => {
  const flags = [...ALL_NAMES, "user", "include", "rename-command"];
  for (const [index, flag] of flags.entries()) {
    const name = SECRETS[index % SECRETS.length]!;
    for (const words of [[name, "troubador"], [`-${name}`, "troubador"], [`${name}=troubador`]])
      expect(refusalOf([`--${flag}`, "1", ...words])).not.toMatch(SHOWN);
  }
});

test("a secret in place of the file that should hold it is refused", () => {
  const files = DIRECTIVE_NAMES.filter((name) => /(key|secret|credentials)-file$/.test(name));
  expect(files.length).toBeGreaterThan(5);
  for (const name of files)
    for (const secret of [...PLANTED, "-----BEGIN KEY-----\nTr0ubador/x.pem"])
      expect(refusalOf([`--${name}=${secret}`])).toStartWith(
        `${name} (command line) names no file`,
      );
});

test("an error names the place, the directive, and a path that is one", () => {
  expect(refusalOf([file("\nport x")])).toContain("dkv.conf:2\n>>> 'port ***'");
  expect(refusalOf([file("requirepass=x")])).toContain("a space between 'requirepass' and");
  expect(refusalOf(["--prot", "1"])).toMatch(/'prot \*\*\*'\n.*Did you mean 'port'/);
  expect(refusalOf(["missing.conf"])).toContain("missing.conf");
  expect(refusalOf({ DKV_REQUIREPASS_FILE: join(directory, "a/b") })).toContain("a/b");
});

test("values that only resemble a misplaced secret are accepted", () => {
  fs.writeFileSync(join(directory, "key"), "");
  const argv = [
    ...["--requirepass", "password=a:b@c", "--sentinel-master-name", "a:b@c"],
    ...["--dir", directory, "--tls-key-file", "key", "--logfile", "password"],
    ...["--user", "app", "on", ">a:b@c", "~user:*@example"],
  ];
  expect(Config.load({ argv, environment: {} }).get("requirepass")).toBe("password=a:b@c");
});

describe("plannedLine", () => {
  const planned = (line: string) => {
    const [name = "", ...args] = line.split(" ");
    return plannedLine({ name, args, place: "", source: "file" });
  };

  test.each(SECRETS)("hides %s, wherever it stands", (name) => {
    for (const line of [`${name} troubador`, `${name}=troubador`, `bind ::1 ${name} troubador`])
      expect(planned(line)).not.toMatch(SHOWN);
  });

  test.each([
    ["maxmemory 2gb", "maxmemory 2gb"],
    ["maxmemory troubador", "maxmemory ***"],
    ["include a.conf", "include a.conf"],
    ["user app on >troubador", "user app *** ***"],
    ["rename-command KEYS troubador", "rename-command KEYS ***"],
    ["troubador 1", "*** ***"],
  ])("shows %s as %s", (line, shown) => {
    expect(planned(line)).toBe(shown);
  });
});

test("firstSecretIn finds each way to give a secret on a command line", () => {
  const secrets = ALL_NAMES.filter((name) => lookUp(name)!.isSecret);
  const ways = [
    ...secrets.flatMap((name) => [`--${name} x`, `--${name}=x`, `--${name.toUpperCase()} x`]),
    ...["--user app >x", "--rename-command KEYS x", "-a x", "-ax", "-ca x", "--pass x"],
    ...["--password=x", "--uri=redis://:x@db", "redis://x@db", "AUTH x", "acl setuser app >x"],
  ];
  for (const way of ways) expect(firstSecretIn(["--port", "1", ...way.split(" ")])).toBe(2);
  expect(firstSecretIn(["--requirepass x"])).toBe(0);
  expect(firstSecretIn(["/etc/dkv.conf", "--appendonly", "yes", "--dir", "/a"])).toBe(-1);
});

test.each(["requirepass=troubador.key", "app:troubador@db/dkv.conf", "/tmp/\ntroubador"])(
  "looksLikePath refuses %j, which is shaped like a path but holds a secret",
  (text) => {
    expect(looksLikePath(text)).toBe(false);
  },
);
