/** Reads the first line of a script (`#!lua flags=no-writes`) or of a library (`#!lua name=jobs`). */

import { CommandError } from "../../base/reply-errors.ts";
import { INVALID_NAME, VALID_NAME } from "../../execution/lua/libraries/register-function.ts";
import { SCRIPT_FLAG_NAMES, ScriptFlag } from "../../execution/lua/script.ts";
import { splitInline } from "../../resp/inline.ts";
import { Request } from "../../resp/request.ts";

function hasShebang(source: Buffer): boolean {
  return source.toString("latin1", 0, 2) === "#!";
}

/** Returns undefined if the line has no end, or an open quote. */
function wordsOf(source: Buffer): string[] | undefined {
  const end = source.indexOf("\n");
  const words = new Request();
  if (end < 0 || !splitInline(source.subarray(0, end), words)) return undefined;
  return Array.from({ length: words.count }, (_, index) => words.latin1(index));
}

export function flagsOfScript(source: Buffer): number {
  if (!hasShebang(source)) return ScriptFlag.UNDECLARED;
  if (!source.includes("\n")) throw new CommandError("ERR Invalid script shebang");
  const [engine, ...options] = wordsOf(source) ?? [];
  if (engine === undefined) throw new CommandError("ERR Invalid engine in script shebang");
  if (engine !== "#!lua")
    throw new CommandError(`ERR Unexpected engine in script shebang: ${engine}`);
  let flags = 0;
  for (const option of options) {
    if (!option.startsWith("flags="))
      throw new CommandError(`ERR Unknown lua shebang option: ${option}`);
    if (option === "flags=") continue;
    for (const name of option.slice("flags=".length).split(",")) {
      if (!SCRIPT_FLAG_NAMES.includes(name))
        throw new CommandError(`ERR Unexpected flag in script shebang: ${name}`);
      flags |= 1 << SCRIPT_FLAG_NAMES.indexOf(name);
    }
  }
  return flags;
}

export function nameOfLibrary(source: Buffer): string {
  if (!hasShebang(source)) throw new CommandError("ERR Missing library metadata");
  const [engine, ...options] = wordsOf(source) ?? [];
  if (engine === undefined) throw new CommandError("ERR Invalid library metadata");
  let name: string | undefined;
  for (const option of options) {
    if (!/^name=/i.test(option))
      throw new CommandError(`ERR Invalid metadata value given: ${option}`);
    if (name !== undefined)
      throw new CommandError("ERR Invalid metadata value, name argument was given multiple times");
    name = option.slice("name=".length);
  }
  if (name === undefined) throw new CommandError("ERR Library name was not given");
  if (!VALID_NAME.test(name)) throw new CommandError(`ERR ${INVALID_NAME}`);
  if (engine.toLowerCase() !== "#!lua")
    throw new CommandError(`ERR Engine '${engine.slice(2)}' not found`);
  return name;
}
