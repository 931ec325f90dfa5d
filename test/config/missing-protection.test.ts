/** A start that asks for a password, a backup or replicas, with one slip, is refused. */
import { afterAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FIRST_SECRETS } from "../../src/base/secrets.ts";
import { Config } from "../../src/config/config.ts";
import { DIRECTIVE_NAMES } from "../../src/config/directives.ts";
import { refuseMissingPrerequisites } from "../../src/config/mistakes/missing-protection.ts";
import { toVariable } from "../../src/config/variables.ts";

const directory = fs.mkdtempSync(join(tmpdir(), "dkv-protection-"));
afterAll(() => fs.rmSync(directory, { recursive: true }));

let fileCount = 0;
function file(text: string): string {
  const path = join(directory, `${fileCount++}`);
  fs.writeFileSync(path, text);
  return path;
}

function start(environment: Record<string, string>, flags = ""): Config {
  const config = Config.load({ argv: flags.match(/\S+/g) ?? [], environment });
  refuseMissingPrerequisites(config);
  return config;
}

test("the variable of any directive is refused with a slip in its name", () => {
  for (const variable of DIRECTIVE_NAMES.map(toVariable).filter((_, index) => index % 9 === 0))
    expect(() => start({ [`${variable}X`]: "1" })).toThrow(`Did you mean ${variable}?`);
  for (const variable of ["DKV_REQUIRE_PASS", "DKV_PASSWORD", "DKV_BACKUP_KEYFILE", "DKV_DATA_DIR"])
    expect(() => start({ [variable]: "1" })).toThrow(`${variable} is no directive`);
});

test("the variables of tools and applications are left alone", () => {
  const names = ["DKV_URL", "DKV_HOST", "DKV_VERSION", "DKV_CLI_AUTH", "DKV_SOURCE_AUTH"];
  expect(start(Object.fromEntries(names.map((name) => [name, "1"]))).warnings).toEqual([]);
});

const APPLY = { DKV_IMAGE_VARIABLES: "apply" };

test.each<Record<string, string>>([
  { DKV_REQUIREPASS_FILE: file("") },
  { DKV_REQUIREPASS_FILE: file("\r\n\n") },
  { DKV_REQUIREPASS_FILE: "" },
  { DKV_REQUIREPASS: "" },
  { DKV_SENTINEL_PASSWORD_FILE: file("\n") },
  { REDIS_PASSWORD: "", ...APPLY },
  { VALKEY_PASSWORD_FILE: file("\n"), ...APPLY },
])("an empty password needs ALLOW_EMPTY_PASSWORD: %j", (variables) => {
  expect(() => start(variables)).toThrow(`${Object.keys(variables)[0]} is empty`);
  expect(start({ ...variables, ALLOW_EMPTY_PASSWORD: "yes" }).get("requirepass")).toBe("");
  expect(start(variables, "--requirepass a --sentinel-password a").get("requirepass")).toBe("a");
});

test.each(["DKV_ACLFILE", "DKV_BACKUP_KEY_FILE", "DKV_ZOOKEEPER_AUTH"])(
  "an empty %s is refused",
  (variable) => {
    expect(() => start({ [variable]: "", ALLOW_EMPTY_PASSWORD: "yes" })).toThrow(
      `unset ${variable}`,
    );
  },
);

test.each([...FIRST_SECRETS])("%s-also alone is refused", (name) => {
  const second = `--${name}-also of-sixteen-letters`;
  expect(() => start({}, second)).toThrow(`without ${name}: set that`);
  expect(() => start({}, `${second} --${name} of-sixteen-others`)).not.toThrow();
});

test("the file of a password gives the same one with any line breaks at its end", () => {
  for (const text of ["a b", "a b\n", "a b\n\n", "a b\r\n\r\n", "\ufeffa b\r"])
    expect(start({ DKV_REQUIREPASS_FILE: file(text) }).get("requirepass")).toBe("a b");
  for (const text of ["a b \r\n", "\na b", "a b\n \n"])
    expect(() => start({ DKV_REQUIREPASS_FILE: file(text) })).toThrow("white space");
});

test.each([
  ["--zookeeper zk1", "--cluster-enabled no"],
  ["--replication-factor 3", "--cluster-enabled yes"],
  ["--write-quorum 2", "--cluster-enabled yes"],
  ["--cluster-mode plain", "--cluster-enabled yes"],
  ["--sentinel-port 26379", "--cluster-enabled yes"],
  ["--backup-s3-credentials-file keys.txt", "--backup-to s3://bucket/dkv"],
  ["--backup-s3-endpoint s3.example", "--backup-to="],
])("%s is refused without %s", (flag, other) => {
  expect(() => start({}, flag)).toThrow(`but ${/\w[\w-]+/.exec(other)![0]} (DKV_`);
  expect(() => start({}, `${flag} ${other}`)).not.toThrow();
});
