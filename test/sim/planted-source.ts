/**
 * Mistakes that the simulation must find, put into copies of the source: production code has no switch for them. A
 * text that is no longer there, or there twice, is an error, so the lists follow the code.
 */
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";

export interface SourceBug {
  readonly name: string;
  /** From the root of the repository. */
  readonly file: string;
  readonly correct: string;
  readonly wrong: string;
  /** The seed that is tried first, since it has shown the bug. */
  readonly seed?: number;
}

const ROOT = path.join(import.meta.dirname, "../..");
/** What a simulation needs, tests that are not run included. */
const PARTS = ["src", "test/sim", "test/support", "bench/load", "package.json"];

/** Returns the text of the bug's file with the bug in it. */
export function plantedText(bug: SourceBug): string {
  const text = fs.readFileSync(path.join(ROOT, bug.file), "utf8");
  const places = text.split(bug.correct).length - 1;
  if (places !== 1) throw new Error(`${bug.name}: the text is there ${places} times`);
  return text.replace(bug.correct, () => bug.wrong);
}

/**
 * Returns true if `run` throws for one of the seeds up to `seedMax`, with the complaint `shownBy` if the bug has one.
 * A change of the simulation changes what a seed does. Then this searches the other seeds, and prints the one to note.
 */
export async function isFound(
  bug: SourceBug & { readonly shownBy?: RegExp },
  seedMax: number,
  run: (seed: number) => unknown,
): Promise<boolean> {
  const first = bug.seed ?? 1;
  for (const seed of new Set([first, ...Array.from({ length: seedMax }, (_, at) => at + 1)])) {
    try {
      await run(seed);
    } catch (error) {
      if (bug.shownBy?.test(`${error}`) === false) continue;
      if (seed !== first) console.log(`To save time, give "${bug.name}" the seed ${seed}.`);
      return true;
    }
  }
  return false;
}

/** Imports `module` (from the root) of a copy of the source with `bug` in it. */
export async function importWithBug(bug: SourceBug, module: string): Promise<unknown> {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "dkv-planted-"));
  try {
    for (const each of PARTS)
      fs.cpSync(path.join(ROOT, each), path.join(folder, each), { recursive: true });
    fs.symlinkSync(path.join(ROOT, "node_modules"), path.join(folder, "node_modules"));
    fs.writeFileSync(path.join(folder, bug.file), plantedText(bug));
    return await import(path.join(folder, module));
  } finally {
    fs.rmSync(folder, { recursive: true });
  }
}
