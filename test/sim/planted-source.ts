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
const transpiler = new Bun.Transpiler({ loader: "ts" });
const knownImports = new Map<string, string[]>();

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

/** Returns the repository's files that `file` imports. All paths are from the root. */
function importsOf(file: string): string[] {
  if (!file.endsWith(".ts")) return [];
  return knownImports.getOrInsertComputed(file, () =>
    transpiler
      .scanImports(fs.readFileSync(path.join(ROOT, file)))
      .filter((each) => each.path.startsWith("."))
      .map((each) => path.join(path.dirname(file), each.path)),
  );
}

/** Returns `file`, and the files on any chain of imports from `module` to it. Throws if there is no such chain. */
function dependentsOf(file: string, module: string): Set<string> {
  const importers = new Map<string, string[]>([[module, []]]);
  for (const each of importers.keys())
    for (const imported of importsOf(each)) importers.getOrInsert(imported, []).push(each);
  if (!importers.has(file)) throw new Error(`${module} does not load ${file}`);
  const dependents = new Set([file]);
  for (const each of dependents)
    for (const importer of importers.get(each)!) dependents.add(importer);
  return dependents;
}

/**
 * Imports `module` (from the root) with `bug` in it. Only the bug's file and its dependents are copied. The other modules are
 * links to the originals, so all bugs share their compiled code.
 */
export async function importWithBug(bug: SourceBug, module: string): Promise<unknown> {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "dkv-planted-"));
  try {
    const copied = dependentsOf(bug.file, module);
    for (const file of new Set([...copied, ...[...copied].flatMap(importsOf), "node_modules"])) {
      const [original, copy] = [path.join(ROOT, file), path.join(folder, file)];
      fs.mkdirSync(path.dirname(copy), { recursive: true });
      if (file === bug.file) fs.writeFileSync(copy, plantedText(bug));
      else if (copied.has(file)) fs.copyFileSync(original, copy);
      else fs.symlinkSync(original, copy);
    }
    return await import(path.join(folder, module));
  } finally {
    fs.rmSync(folder, { recursive: true });
  }
}
