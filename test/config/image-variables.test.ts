/** The variables of the images of Redis, Valkey and Bitnami: a warning by default, and their effect with `image-variables apply`. */
import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Config } from "../../src/config/config.ts";

type Variables = Record<string, string>;

const directory = fs.mkdtempSync(join(tmpdir(), "dkv-image-"));
afterAll(() => fs.rmSync(directory, { recursive: true }));

function fileWith(name: string, text: string): string {
  fs.writeFileSync(join(directory, name), text);
  return join(directory, name);
}

const load = (environment: Variables, ...argv: string[]) => Config.load({ argv, environment });
const apply = (variables: Variables, ...argv: string[]) =>
  load({ DKV_IMAGE_VARIABLES: "apply", ...variables }, ...argv);

const TLS = { REDIS_TLS_ENABLED: "true", REDIS_TLS_CA_FILE: "/ca", REDIS_TLS_AUTH_CLIENTS: "no" };
const CASES: [Variables, Variables][] = [
  [{ REDIS_PASSWORD: "hush hush" }, { requirepass: "hush hush" }],
  [{ VALKEY_PASSWORD_FILE: fileWith("password", "hush\n") }, { requirepass: "hush" }],
  [{ REDIS_PASSWORD_FILE: fileWith("blank", "hush \r\n\r\n") }, { requirepass: "hush " }],
  [{ REDIS_DATA_DIR: "/hush" }, { dir: "/hush" }],
  [{ REDIS_ACLFILE: "/hush.acl" }, { aclfile: "/hush.acl" }],
  [{ VALKEY_PORT_NUMBER: "7000" }, { port: "7000" }],
  [{ REDIS_ALLOW_REMOTE_CONNECTIONS: "no" }, { bind: "127.0.0.1 -::1" }],
  [{ ALLOW_EMPTY_PASSWORD: "yes" }, { "protected-mode": "no" }],
  [TLS, { port: "0", "tls-port": "6379", "tls-ca-cert-file": "/ca", "tls-auth-clients": "no" }],
  [{ ...TLS, REDIS_TLS_PORT_NUMBER: "6380" }, { "tls-port": "6380" }],
  [{ ...TLS, REDIS_TLS_PORT: "6381" }, { "tls-port": "6381" }],
  [{ REDIS_OVERRIDES_FILE: fileWith("overrides.conf", "timeout 7") }, { timeout: "7" }],
  [
    { REDIS_ARGS: ' --requirepass hush\n--dbfilename "" ' },
    { requirepass: "hush", dbfilename: "" },
  ],
  [{ REDIS_ARGS: "--requirepass --hush=1 --timeout 7" }, { requirepass: "--hush=1", timeout: "7" }],
  [{ VALKEY_EXTRA_FLAGS: "--maxclients 9" }, { maxclients: "9" }],
  [{ REDIS_RDB_POLICY: "900#1 60#5" }, { save: "900 1 60 5" }],
  [{ REDISTIMESERIES_ARGS: "RETENTION_POLICY 20" }, { "ts-retention-policy": "20" }],
];

describe.each(CASES)("%j", (variables, expected) => {
  const valuesOf = (config: Config) =>
    Object.fromEntries(Object.keys(expected).map((name) => [name, config.getString(name)]));

  test("applies with image-variables apply", () => {
    expect(valuesOf(apply(variables))).toEqual(expected);
  });

  test("only gets a warning by default, without its value, and none with ignore", () => {
    const config = load(variables);
    expect(valuesOf(config)).toEqual(valuesOf(load({})));
    const name = Object.keys(variables)[0];
    expect(config.warnings).toEqual([
      expect.stringContaining(`${name} has no effect: set DKV_IMAGE_VARIABLES=apply`),
    ]);
    expect(config.warnings.join()).not.toContain("hush");
    const ignoring = load(variables, "--image-variables", "ignore");
    expect([ignoring.warnings, valuesOf(ignoring)]).toEqual([[], valuesOf(config)]);
  });
});

test("a variable that contradicts the file, the environment or the flags ends the start", () => {
  const variables = { REDIS_PASSWORD: "hush", REDIS_EXTRA_FLAGS: "--port 1 --timeout 7" };
  const file = fileWith("own.conf", "requirepass own");
  const starts = [
    () => apply(variables, file),
    () => apply({ ...variables, DKV_REQUIREPASS: "own" }),
    () => apply(variables, "--requirepass", "own"),
  ];
  for (const start of starts) {
    expect(start).toThrow(/REDIS_PASSWORD and .* give different values for requirepass/);
    expect(start).not.toThrow("hush");
  }
  expect(apply(variables, "--requirepass", "hush").get("timeout")).toBe(7);
  expect(load({ REDIS_PASSWORD: "hush" }, file).warnings).toEqual([]);
});

test("the first volume of the image is dir, unless any source names another", () => {
  const image = { DKV_VOLUMES: "/first:/data" };
  const configs = [
    apply(image),
    load(image, "--image-variables", "ignore"),
    apply(image, fileWith("dir.conf", "dir /file")),
    apply({ ...image, REDIS_ARGS: "--dir /flag" }),
  ];
  expect(configs.map((it) => it.get("dir"))).toEqual(["/first", "/first", "/file", "/flag"]);
});

test("each command of REDIS_DISABLE_COMMANDS is disabled once", () => {
  const variables = {
    REDIS_DISABLE_COMMANDS: "FLUSHDB, KEYS,CONFIG",
    VALKEY_DISABLE_COMMANDS: "keys",
  };
  const { renamedCommands } = apply(variables, "--rename-command", "Config", "");
  expect(() => apply(variables, "--rename-command", "Config", "other")).toThrow("different values");
  expect(renamedCommands.map(({ from, to }) => `${from}>${to}`)).toEqual([
    "flushdb>",
    "keys>",
    "Config>",
  ]);
  expect(load(variables).warnings).toHaveLength(2);
});

test("values that ask for nothing have no effect and no warning", () => {
  const variables = { REDIS_ARGS: "", REDIS_TLS_ENABLED: "no", ALLOW_EMPTY_PASSWORD: "no" };
  expect(load(variables).warnings).toEqual([]);
  const config = apply(variables);
  expect([config.get("tls-port"), config.get("protected-mode")]).toEqual([0, true]);
});

test.each([
  ["REDIS_PASSWORD_FILE", "/none"],
  ["REDIS_PORT_NUMBER", "hush"],
  ["REDIS_ARGS", "hush --port 1"],
  ["VALKEY_EXTRA_FLAGS", "--timeout 1 hush"],
  ["REDIS_ARGS", "--requirepass --appendonly=yes"],
  ["REDIS_ARGS", "--requirepass --rename-command=hush"],
  ["REDIS_REPLICATION_MODE", "slave"],
  ["REDIS_NODES", "a b c"],
])("%s=%s ends the start only with apply, and is named", (name, value) => {
  expect(() => apply({ [name]: value })).toThrow(name);
  expect(() => apply({ [name]: value })).not.toThrow("hush");
  expect(load({ [name]: value }).warnings).toEqual([expect.stringContaining(name)]);
});
