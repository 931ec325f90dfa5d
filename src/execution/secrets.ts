/** Finds passwords among the arguments of a request. MONITOR and SLOWLOG show them as "(redacted)", as Redis does. */
import { namesSecret } from "../config/catalogue.ts";
import type { Request } from "../resp/request.ts";
import { MIGRATE_OPTIONS } from "./table/command-keys.ts";

const HELLO_WORDS_MAX = 6;
const MIGRATE_FIRST_OPTION = 6;
const MIGRATE_WORDS_MAX = 32;
const FIRST_SECRETS_OF_ACL = new Map([
  ["setuser", 2],
  ["dryrun", 4],
]);
/** No command, option or directive has a longer name. */
const WORD_BYTES_MAX = 64;

function word(request: Request, index: number): string {
  return request.byteLength(index) > WORD_BYTES_MAX ? "" : request.latin1(index).toLowerCase();
}

/** Whether argument `index` must not be shown. */
export function isSecret(request: Request, index: number): boolean {
  if (index === 0) return false;
  const command = word(request, 0);
  if (command === "auth") return true;
  if (command === "hello") return isHelloSecret(request, index);
  if (command === "migrate") return isMigrateSecret(request, index);
  // DRYRUN may try AUTH or CONFIG SET.
  if (command === "acl")
    return index >= (FIRST_SECRETS_OF_ACL.get(word(request, 1)) ?? request.count);
  if (command !== "config" || index < 3 || index % 2 === 0) return false;
  return word(request, 1) === "set" && namesSecret(word(request, index - 1));
}

/**
 * HELLO version AUTH user password: the two words after AUTH are secret. A valid HELLO has at most six words after its name;
 * any further ones are hidden, too.
 */
function isHelloSecret(request: Request, index: number): boolean {
  if (index > HELLO_WORDS_MAX) return true;
  for (let at = 1; at < index; at++) {
    if (word(request, at) === "auth" && index <= at + 2) return true;
  }
  return false;
}

/** The arguments of AUTH and AUTH2 are secret. So is all that follows more options than a sensible request has. */
function isMigrateSecret(request: Request, index: number): boolean {
  for (let at = MIGRATE_FIRST_OPTION; at < index; at++) {
    const option = word(request, at);
    if (option === "keys") return false;
    at += MIGRATE_OPTIONS.get(option) ?? 0;
    if (at >= index || at > MIGRATE_WORDS_MAX) return true;
  }
  return false;
}
