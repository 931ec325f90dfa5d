/** Reads and edits the text of dkv.conf and its includes, apart from any machine. */
import { join, posix } from "node:path";
import { decodeText, linesOf } from "../../../base/disk/text-file.ts";
import { INCLUDE, lookUp } from "../../../config/catalogue.ts";
import { quoteArgument, splitArguments } from "../../../config/quoting.ts";
import type { Assignment } from "../../../config/sources.ts";
import { LAST_LINE, PLACES } from "../../setup/machine-files.ts";
import { ToolError } from "../../tool-error.ts";

export const directiveOf = (name: string) => lookUp(name)?.name ?? name.toLowerCase();

/** Returns the words of each line, and none for a comment. Undefined stands for a line with unbalanced quotes. */
export function wordsOfLines(text: string): (string[] | undefined)[] {
  return linesOf(text).map((line) =>
    line.trim().startsWith("#") ? [] : splitArguments(line.trim()),
  );
}

export class FolderSettings {
  /** In the order in which they apply. An include from outside the folder is left out. */
  readonly lines: Assignment[] = [];
  /** Each begins with file and line. */
  readonly #problems: string[] = [];
  readonly #path: string;
  readonly #files: ReadonlyMap<string, Buffer>;

  /** `path` is the folder's, for messages. */
  constructor(path: string, files: ReadonlyMap<string, Buffer>, first: string) {
    this.#path = path;
    this.#files = files;
    if (files.has(first)) this.#read([first]);
  }

  #read(stack: readonly string[]): void {
    const file = stack.at(-1)!;
    for (const [at, words] of wordsOfLines(decodeText(this.#files.get(file)!)).entries()) {
      const place = `${join(this.#path, file)}:${at + 1}`;
      const [name, ...args] = words ?? [];
      if (words === undefined) this.#problems.push(`${place}: unbalanced quotes`);
      if (name === undefined) continue;
      if (name.toLowerCase() !== INCLUDE) this.lines.push({ name, args, place, source: "file" });
      else for (const each of this.#included(args, stack, place)) this.#read([...stack, each]);
    }
  }

  #included(patterns: readonly string[], stack: readonly string[], place: string): string[] {
    const names = [...this.#files.keys()].filter((name) => !stack.includes(name)).sort();
    return patterns.flatMap((pattern) => {
      if (/^[^/*?[]+$/.test(pattern) && !this.#files.has(pattern))
        this.#problems.push(`${place}: the folder has no ${pattern}`);
      const glob = new Bun.Glob(posix.resolve(PLACES.settings, pattern));
      return names.filter((name) => glob.match(`${PLACES.settings}/${name}`));
    });
  }

  /** Returns the line that counts. */
  lineOf(directive: string): Assignment | undefined {
    return this.lines.findLast(({ name }) => directiveOf(name) === directive);
  }

  /** Returns the first argument. */
  get(directive: string): string | undefined {
    return this.lineOf(directive)?.args[0];
  }

  /** Throws ToolError with file and line. */
  requireReadable(): void {
    const [problem] = this.#problems;
    if (problem !== undefined) throw new ToolError(problem, { hint: "Correct that line." });
  }
}

/** Returns the text with the directive's lines replaced by one, or with a new line at its end. Without arguments the lines only go. */
export function withDirective(text: string, directive: string, ...args: string[]): string {
  const lines = linesOf(text.replace(/[\r\n]+$/, ""));
  const isOwn = wordsOfLines(text).map((words) => directiveOf(words?.[0] ?? "") === directive);
  const line = args.length === 0 ? [] : [[directive, ...args.map(quoteArgument)].join(" ")];
  const last = isOwn.lastIndexOf(true);
  const edited = lines.flatMap((each, at) => (at === last ? line : isOwn[at] ? [] : [each]));
  if (last === -1) edited.splice(edited.length - (edited.at(-1) === LAST_LINE ? 1 : 0), 0, ...line);
  return `${edited.join("\n")}\n`;
}
