/** The `tls-` directives had no effect in version 0.2. While TLS is off they take all that they took there. */
import { describe, expect, test } from "bun:test";
import { StartupError } from "../../src/base/errors.ts";
import { Config } from "../../src/config/config.ts";

const load = (...argv: string[]) => Config.load({ argv, environment: {} });

const UNUSED_VALUES = [
  ["cluster-announce-tls-port", "6380"],
  ["cluster-announce-tls-port", "-1"],
  ["tls-auth-clients", "false"],
  ["tls-auth-clients", ""],
  ["tls-auth-clients-user", "SAN"],
  ["tls-auto-reload-interval", "1h"],
  ["tls-cert-file", "/no/such.pem"],
  ["tls-protocols", "SSLv3"],
] as const;

describe("without TLS", () => {
  test.each([
    ["tls-port", "0", "6380"],
    ["tls-cluster", "no", "yes"],
    ["tls-replication", "NO", "yes"],
  ])("CONFIG SET takes %s %s, and says how to turn TLS on", (name, off, on) => {
    const config = load(`--${name}`, off);
    expect(config.set([[name, off]])).toBeUndefined();
    expect(config.set([[name, on]])).toContain("restart");
    expect(config.getString(name)).toBe(off.toLowerCase());
  });

  test.each([...UNUSED_VALUES])("the start and CONFIG SET take %s %p", (name, value) => {
    expect(load(`--${name}`, value).getString(name)).toBe(value);
    const config = load();
    expect(config.set([[name, value]])).toBeUndefined();
    expect(config.getString(name)).toBe(value);
  });

  test("a line may have any number of words, as CONFIG REWRITE of 0.2 wrote them", () => {
    const config = load("--tls-key-file", "/my", "keys/a.pem", "--tls-ciphers");
    expect(config.getString("tls-key-file")).toBe("/my keys/a.pem");
    expect(config.getString("tls-ciphers")).toBe("");
  });
});

test.each([
  ["tls-port", "6380"],
  ["tls-cluster", "optional"],
  ["tls-replication", "yes"],
  ["sentinel-tls", "yes"],
  ["http-tls", "yes"],
  ["zookeeper-tls", "yes"],
])("with %s %s the values are checked", (name, on) => {
  expect(() => load("--tls-auth-clients", "false", `--${name}`, on)).toThrow(StartupError);
  const config = load(`--${name}`, on);
  expect(config.set([["tls-auth-clients", "false"]])).toContain("must be one of");
  expect(config.set([["tls-port", "0"]])).toContain("can't set immutable config");
});
