/**
 * `node scripts/bun.mjs <arguments>`: bun with these arguments, after installing what running dkv needs.
 * `npm start` is this with src/main.ts.
 */
import { CLOSED } from "./locate-bun.cjs";
import { findBun, installPackages, replaceBy } from "./toolchain.mjs";

const args = process.argv.slice(2);
// This process stays, and the arguments may have a password.
process.title = "dkv launcher";
installPackages({ dev: false });
// Bun's own commands, such as `test`, need the repository's files.
replaceBy(findBun(), args[0]?.endsWith(".ts") ? [...CLOSED, ...args] : args);
