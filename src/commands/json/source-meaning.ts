/**
 * Redis passes JSON commands on as its clients have sent them. So a feed has to take what its source takes, with the source's
 * result. docs/json.md lists the cases; this file has those that depend on the release, and the options that only a feed has.
 */

import { FLOAT_WIDTHS, type FloatWidth } from "../../base/json/floats.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { integerArgument, isWord } from "../../execution/arguments.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { compareRelease } from "../shared/source-release.ts";
import { BAD_SYNTAX } from "./json-arguments.ts";

const NO_BSON = new CommandError(
  "ERR dkv does not read FORMAT BSON: import a new copy of the source",
);

/** Whether a JSON.DEL that leaves `{}` or `[]` deletes the key. */
export const deletesEmptied = (context: CommandContext): boolean =>
  compareRelease(context, 8, 0) >= 0;

/** In later releases the result depends on how an array is packed, which dkv does not know. An overflow then stops the feed. */
export const wrapsIntegers = (context: CommandContext): boolean =>
  compareRelease(context, 8, 4) < 0;

export interface SourceOptions {
  condition?: "nx" | "xx";
  /** FPHA: the width to which the numbers of arrays are rounded. */
  width?: FloatWidth;
}

/** Reads the options of JSON.SET and JSON.MERGE. */
export function sourceOptions({ request }: CommandContext): SourceOptions {
  const options: SourceOptions = {};
  const is = (index: number, word: string) => index < request.count && isWord(request, index, word);
  for (let index = 4; index < request.count; index++) {
    if (is(index, "nx")) options.condition = "nx";
    else if (is(index, "xx")) options.condition = "xx";
    else {
      const name = index++;
      const width = FLOAT_WIDTHS.find((each) => is(name + 1, each));
      if (is(name, "fpha") && width !== undefined) options.width = width;
      else if (!is(name, "format")) throw BAD_SYNTAX;
      else if (is(index, "bson")) throw NO_BSON;
    }
  }
  return options;
}

/** Reads JSON.ARRPOP key [FORMAT format] [path [index]]. An index that is no number means the last element. */
export function sourcePop({ request }: CommandContext): { pathIndex: number; position: number } {
  const pathIndex = request.count > 3 && isWord(request, 2, "format") ? 4 : 2;
  const position = pathIndex + 1 < request.count ? integerArgument(request, pathIndex + 1) : -1;
  return { pathIndex, position: Number.isNaN(position) ? -1 : position };
}
