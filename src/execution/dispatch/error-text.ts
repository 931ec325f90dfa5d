/** Error texts that repeat parts of a request, cut as Redis cuts them. */
import type { Request } from "../../resp/request.ts";
import { isWord } from "../arguments.ts";
import type { Client } from "../client.ts";

/** Longest part of a command's or subcommand's name that an error repeats. */
export const ECHOED_BYTES_MAX = 128;

/** Argument `index` as Redis repeats it in errors: up to the first NUL. */
export function echoed(
  request: Request,
  index: number,
  bytesMax = Number.POSITIVE_INFINITY,
): string {
  const text = request.latin1(index);
  const nul = text.indexOf("\0");
  return text.slice(0, Math.min(bytesMax, nul < 0 ? text.length : nul));
}

/** Whether the request is the start of an HTTP request. A malicious page can make a browser send one to this port. */
export function isCrossProtocol(request: Request): boolean {
  return isWord(request, 0, "post") || isWord(request, 0, "host:");
}

export function unknownCommand(client: Pick<Client, "request">): string {
  const request = client.request;
  const name = echoed(request, 0, ECHOED_BYTES_MAX);
  // Libraries that probe for a command look for the start of this error.
  if (/^ft\./i.test(name))
    return `ERR unknown command '${name}': it is not supported by dkv's search`;
  let args = "";
  for (let index = 1; index < request.count && args.length < ECHOED_BYTES_MAX; index++) {
    args += `'${echoed(request, index, ECHOED_BYTES_MAX - args.length)}' `;
  }
  return `ERR unknown command '${name}', with args beginning with: ${args}`;
}

export function unknownSubcommand(client: Pick<Client, "request">): string {
  const name = echoed(client.request, 0, ECHOED_BYTES_MAX).toUpperCase();
  return `ERR unknown subcommand '${echoed(client.request, 1, ECHOED_BYTES_MAX)}'. Try ${name} HELP.`;
}

/** The error for a subcommand of `container` that has wrong arguments. */
export function subcommandError(request: Request, container: string): string {
  return `ERR unknown subcommand or wrong number of arguments for '${echoed(request, 1, ECHOED_BYTES_MAX)}'. Try ${container} HELP.`;
}
