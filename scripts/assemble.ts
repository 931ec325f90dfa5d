/** Assembles the .wat files. The results are kept in the repository, since loading the assembler would stall each thread's first read. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import compile from "watr/compile";

const FOLDER = join(import.meta.dir, "../src/base/bytes");

/** Returns the module in Base64. */
export function assemble(name: string): string {
  return Buffer.from(compile(readFileSync(join(FOLDER, `${name}.wat`), "utf8"))).toString("base64");
}

if (import.meta.main)
  for (const name of ["lz4", "word-loops", "vector-loops"])
    writeFileSync(join(FOLDER, `${name}-binary.json`), `"${assemble(name)}"\n`);
