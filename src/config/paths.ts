/**
 * Finds the files that Redis's directives name for reading. Redis changes into `dir`, so a relative path starts there.
 * Redis's default for `dir` is the working directory, so without `dir` a path starts there.
 */

import { resolve } from "node:path";
import type { IdentityFiles, NamedPath } from "../base/net/tls-files.ts";
import type { ConfigValues, DirectiveName } from "./directives.ts";

export const READ_FROM_DIR = [
  "aclfile",
  "tls-cert-file",
  "tls-key-file",
  "tls-client-cert-file",
  "tls-client-key-file",
  "tls-ca-cert-file",
  "tls-ca-cert-dir",
] as const satisfies readonly DirectiveName[];

/** dkv's own directives start at the working directory. */
type PathDirective =
  (typeof READ_FROM_DIR)[number] | `zookeeper-tls-${"cert" | "key" | "ca-cert"}-file`;

/** Returns the directive with the path of its file. The path is empty if the directive is. */
export function fileOf(config: ConfigValues, name: PathDirective): NamedPath {
  const given = config.get(name);
  const startsAtDir = config.isGiven("dir") && READ_FROM_DIR.some((each) => each === name);
  return { name, path: given !== "" && startsAtDir ? resolve(config.get("dir"), given) : given };
}

export function identityFiles(
  config: ConfigValues,
  prefix: "tls" | "tls-client" | "zookeeper-tls",
): IdentityFiles {
  return {
    certificate: fileOf(config, `${prefix}-cert-file`),
    key: fileOf(config, `${prefix}-key-file`),
    passphrase: config.get(`${prefix}-key-file-pass`),
  };
}
