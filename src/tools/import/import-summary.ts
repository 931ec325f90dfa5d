/** The text with which `import` ends: what came in, what was left out, and what stops an import. */

import { counted, countText, durationText } from "../../base/text/figures.ts";
import type { ObstacleTally } from "../../rdb/obstacles.ts";
import type { ImportRequest } from "./import-request.ts";

function tallyLines({ kind, isSkipped, count, examples }: ObstacleTally): string[] {
  const head = `${isSkipped ? "Skipped" : "Stops the import"}: ${kind} (${countText(count)})`;
  const more = count > examples.length ? ["  …"] : [];
  return [head, ...examples.map((example) => `  ${example}`), ...more];
}

export function importSummary(request: ImportRequest, seconds: number): string {
  const { counts, obstacles, isDryRun } = request;
  const parts = [counted(counts.keys, "key")];
  if (counts.libraries > 0) parts.push(counted(counts.libraries, "library", "libraries"));
  if (counts.commands > 0) parts.push(counted(counts.commands, "command"));
  const things = parts.join(", ");
  const lines = [
    isDryRun
      ? `Dry run, nothing was written. To import: ${things}.`
      : `Imported ${things} in ${durationText(seconds)}.`,
  ];
  if (counts.unmatchedKeys > 0)
    lines.push(`Left out by --match: ${counted(counts.unmatchedKeys, "key")}.`);
  lines.push(...counts.notes, ...obstacles.tallies.flatMap(tallyLines));
  if (obstacles.skippedKeys !== undefined)
    lines.push(`Keys left out by --skip: ${obstacles.skippedKeys}.`);
  lines.push(...counts.stoppers.map((text) => `Stops the import: ${text}`));
  return `${lines.join("\n")}\n`;
}
