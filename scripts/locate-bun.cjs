/** Finds the Bun that package.json pins, for toolchain.mjs and clients/start.cjs. CommonJS, because the latter is. */
"use strict";
const { spawnSync } = require("node:child_process");
const {
  accessSync,
  chmodSync,
  constants,
  existsSync,
  readdirSync,
  realpathSync,
} = require("node:fs");
const { basename, delimiter, dirname, join } = require("node:path");
const { dependencies } = require("../package.json");

const ROOT = dirname(__dirname);
const MODULES = join(ROOT, "node_modules");
/** Installed by npm, which puts the packages that it needs into its own folder or beside it. */
const IS_PACKAGE =
  basename(dirname(ROOT)) === "node_modules" && !existsSync(join(ROOT, "package-lock.json"));

/**
 * Bun would load .env, bunfig.toml and tsconfig.json of the working directory. Those of an application would change dkv's
 * settings, run code inside it and redirect its imports. The Dockerfile and the systemd unit have the same options.
 */
const CLOSED = ["--no-env-file", "--config=/dev/null", "--tsconfig-override=/dev/null"];

function versionOf(binary, env) {
  const result = spawnSync(binary, ["--version"], { env, encoding: "utf8", timeout: 30_000 });
  return result.status === 0 ? result.stdout.trim() : undefined;
}

/** Returns the node_modules that really has the package bun, if any. A workspace hoists it, and pnpm links to it. */
function foldersWithBun() {
  try {
    return [dirname(dirname(require.resolve("bun/package.json")))];
  } catch {
    return [];
  }
}

/** npm's bun package is a stub until its install script has run; the platform package has the program itself. */
function bunCandidates() {
  const suffixes = ["bun", "bun.exe"];
  const inFolder = (modules) => {
    const platforms = join(modules, "@oven");
    const names = existsSync(platforms) ? readdirSync(platforms).sort() : [];
    return [
      join(modules, "bun", "bin", "bun.exe"),
      ...names.flatMap((name) => suffixes.map((file) => join(platforms, name, "bin", file))),
    ];
  };
  const folders = IS_PACKAGE ? [MODULES, ...foldersWithBun()] : [MODULES];
  const running = process.versions.bun === undefined ? [] : [process.execPath];
  return [...folders.flatMap(inFolder), ...running, ...pathLookup("bun")];
}

function pathLookup(program) {
  return (process.env.PATH ?? "")
    .split(delimiter)
    .map((directory) => join(directory, program))
    .filter((path) => {
      try {
        accessSync(path, constants.X_OK);
        return true;
      } catch {
        return false;
      }
    });
}

/** Returns the path of a Bun that runs here with the variables `env` and has the version that package.json pins, or throws. */
function locateBun(env) {
  const pin = dependencies.bun;
  const seen = [];
  for (const candidate of bunCandidates()) {
    if (!existsSync(candidate)) continue;
    try {
      accessSync(candidate, constants.X_OK);
    } catch {
      try {
        chmodSync(candidate, 0o755);
      } catch {
        continue;
      }
    }
    const version = versionOf(candidate, env);
    if (version === pin) return realpathSync(candidate);
    seen.push(`${candidate}: ${version ?? "does not run"}`);
  }
  throw new Error(
    `no working Bun ${pin} for ${process.platform}-${process.arch}.\n` +
      `${seen.map((line) => `  ${line}\n`).join("")}` +
      "Remove node_modules and try again, or put that version of bun on PATH.",
  );
}

module.exports = { CLOSED, IS_PACKAGE, locateBun, MODULES, pathLookup };
