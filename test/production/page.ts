/** The commands of docs/production.md, by heading. */
import * as fs from "node:fs";
import { join } from "node:path";

export interface PageCommand {
  readonly line: string;
  /** From the line's comment: a part of its output. */
  readonly prints: string;
}

export const PAGE = fs.readFileSync(join(import.meta.dirname, "../../docs/production.md"), "utf8");

function commandsOf(section: string): PageCommand[] {
  const blocks = [...section.matchAll(/^```sh\n(.*?)\n```$/gms)];
  return blocks
    .flatMap(([, block]) => block!.split("\n"))
    .map((text) => {
      const [line = "", prints = ""] = text.split(/ +# /);
      return { line, prints };
    });
}

export const SECTIONS: ReadonlyMap<string, readonly PageCommand[]> = new Map(
  PAGE.split("\n## ")
    .slice(1)
    .map((section) => [section.split("\n")[0]!, commandsOf(section)]),
);
