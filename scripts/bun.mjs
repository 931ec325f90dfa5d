/**
 * `node scripts/bun.mjs <arguments>`: bun with these arguments, after installing what running dkv needs.
 * `npm start` is this with src/main.ts.
 */
import { findBun, installPackages, replaceBy } from "./toolchain.mjs";

/**
 * Bun would load .env, bunfig.toml and tsconfig.json of the working directory. Those of an application would change dkv's
 * settings, run code inside it and redirect its imports. The Dockerfile and the systemd unit have the same options.
 */
const CLOSED = ["--no-env-file", "--config=/dev/null", "--tsconfig-override=/dev/null"];

const args = process.argv.slice(2);
installPackages({ dev: false });
// Bun's own commands, such as `test`, need the repository's files.
replaceBy(findBun(), args[0]?.endsWith(".ts") ? [...CLOSED, ...args] : args);
