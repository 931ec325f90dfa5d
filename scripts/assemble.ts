/** Assembles lz4.wat. The result is kept in the repository, since loading the assembler would stall each thread's first read. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import compile from "watr/compile";

const FOLDER = join(import.meta.dir, "../src/base/bytes");

/** Returns the module in Base64. */
export function assembleLz4(): string {
  return Buffer.from(compile(readFileSync(join(FOLDER, "lz4.wat"), "utf8"))).toString("base64");
}

if (import.meta.main) writeFileSync(join(FOLDER, "lz4-binary.json"), `"${assembleLz4()}"\n`);
