/** Reads the arguments of Bloom filters and sketches. Redis's module has an error of its own for each. */
import { CommandError } from "../../base/reply-errors.ts";
import { FLOAT_BYTES_MAX, parseDouble } from "../../base/text/double.ts";
import { integerArgument } from "../../execution/arguments.ts";
import type { Request } from "../../resp/request.ts";

export const bytesAt = ({ bytes, starts, ends }: Request, index: number): Uint8Array =>
  bytes.subarray(starts[index]!, ends[index]!);

export function refuse(reply: string): never {
  throw new CommandError(reply);
}

export function refuseArity(command: string): never {
  refuse(`ERR wrong number of arguments for '${command}' command`);
}

export function integerOf(request: Request, index: number, error: string): number {
  const value = integerArgument(request, index);
  return Number.isNaN(value) ? refuse(error) : value;
}

export function doubleOf(request: Request, index: number, error: string): number {
  if (request.byteLength(index) > FLOAT_BYTES_MAX) refuse(error);
  return parseDouble(request.latin1(index)) ?? refuse(error);
}

export function positiveOf(request: Request, index: number, error: string): number {
  const value = integerArgument(request, index);
  return value > 0 ? value : refuse(error);
}
