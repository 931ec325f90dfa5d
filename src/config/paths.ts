/**
 * Finds the files that Redis's directives name for reading. Redis changes into `dir`, so a relative path starts there.
 *
 *     the file is in               dkv uses
 *     dir                          that file
 *     the working directory only   that file, with a warning: versions before 0.5.0 looked only there
 *     both                         the file in dir, with a warning
 *
 * Redis's default for `dir` is the working directory, so without `dir` a path starts there. Each use looks again, so a file can
 * be moved while the server runs.
 */

import { existsSync, realpathSync } from "node:fs";
import { isAbsolute, resolve } from "node:path";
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

function locate(config: ConfigValues, name: PathDirective): { path: string; warning?: string } {
  const given = config.get(name);
  const startsAtDir = config.isGiven("dir") && READ_FROM_DIR.some((each) => each === name);
  if (given === "" || isAbsolute(given) || !startsAtDir) return { path: given };
  const path = resolve(config.get("dir"), given);
  const old = resolve(given);
  if (!existsSync(old)) return { path };
  if (!existsSync(path))
    return {
      path: old,
      warning: `${name} '${given}' is not in dir, where Redis looks, so ${old} is used: move it to ${path}, or give an absolute path`,
    };
  if (realpathSync(old) === realpathSync(path)) return { path };
  return {
    path,
    warning: `${name} '${given}' means ${path}, as in Redis, and ${old} is not read: remove that, or give an absolute path`,
  };
}

/** Returns the directive with the path of its file. The path is empty if the directive is. */
export function fileOf(config: ConfigValues, name: PathDirective): NamedPath {
  return { name, path: locate(config, name).path };
}

/** Returns a warning for each file that is in the working directory, but belongs in `dir`. Without TLS its files are not read. */
export function pathWarnings(config: ConfigValues, hasTls: boolean): string[] {
  const names = hasTls ? READ_FROM_DIR : (["aclfile"] as const);
  return names.flatMap((name) => locate(config, name).warning ?? []);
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
