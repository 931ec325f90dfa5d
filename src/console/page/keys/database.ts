/** One database as the key browser reaches it: reads that throw their errors, and strings that are read in pieces. */
import type { ConsoleCommands, ConsoleReply, CutString, RunOptions } from "../../api/answers.ts";
import { showBytes } from "../bytes.ts";

/** A table shows this much of a string. */
export const PREVIEW_BYTES = 512;
/** Strings are read in pieces of this length. A longer string cannot be edited. */
export const PIECE_BYTES = 256 * 1024;

/** The start of a string, with its whole length. */
export interface StringStart {
  readonly bytes: string;
  readonly length: number;
}

/** A string within a reply, and the way to read more of it. */
export interface StringCell extends StringStart {
  readonly command: readonly string[];
  /** Indexes from the reply to the string. */
  readonly path: readonly number[];
}

export type CallRoute = <T>(name: string, body: unknown, signal?: AbortSignal) => Promise<T>;

export const isWhole = ({ bytes, length }: StringStart): boolean => bytes.length === length;

export function errorOf(reply: ConsoleReply | undefined): string | undefined {
  const isError = typeof reply === "object" && reply !== null && "error" in reply;
  return isError ? showBytes(reply.error) : undefined;
}

export function cellOf(
  reply: ConsoleReply | undefined,
  command: readonly string[],
  path: readonly number[],
): StringCell {
  const string = reply as string | CutString;
  const bytes = typeof string === "string" ? string : string.cut;
  return { bytes, length: string.length, command, path };
}

export class BrowsedDatabase {
  readonly number: number;
  readonly #call: CallRoute;

  constructor(call: CallRoute, number: number) {
    this.#call = call;
    this.number = number;
  }

  call<T>(route: string, body: object, signal?: AbortSignal): Promise<T> {
    return this.#call<T>(route, { ...body, database: this.number }, signal);
  }

  /** Errors are among the replies. */
  async run(commands: ConsoleCommands, signal?: AbortSignal, options?: RunOptions) {
    if (commands.length === 0) return [];
    const body = { stringBytesMax: PREVIEW_BYTES, ...options, commands };
    return await this.call<ConsoleReply[]>("run", body, signal);
  }

  /** Throws the server's error. */
  async read(command: readonly string[], signal?: AbortSignal, options?: RunOptions) {
    const [reply] = await this.run([command], signal, options);
    const error = errorOf(reply);
    if (error !== undefined) throw new Error(error);
    return reply ?? null;
  }

  /** Returns the piece of an element that begins at `offset`. No command reads a part of an element, so the node cuts the reply. */
  async piece(cell: StringCell, offset: number, signal?: AbortSignal): Promise<StringStart> {
    if (isWhole(cell)) return cell;
    const options = { stringBytesMax: PIECE_BYTES, cutFrom: offset };
    let reply: ConsoleReply | undefined = await this.read(cell.command, signal, options);
    for (const index of cell.path) reply = Array.isArray(reply) ? reply[index] : undefined;
    const isString = reply !== null && reply !== undefined && !Array.isArray(reply);
    const piece = isString ? cellOf(reply, cell.command, cell.path) : undefined;
    if (piece?.length === cell.length && (offset > 0 || piece.bytes.startsWith(cell.bytes)))
      return piece;
    throw new Error("Another client has changed or moved this element. Refresh the key.");
  }

  /** Returns the piece of a string key that begins at `offset`. */
  async pieceOfKey(key: string, offset: number, signal?: AbortSignal): Promise<StringStart> {
    const options = { stringBytesMax: PIECE_BYTES + 1 };
    // The extra byte shows that the string continues, whatever happens to it before STRLEN.
    const range = ["GETRANGE", key, `${offset}`, `${offset + PIECE_BYTES}`];
    const bytes = (await this.read(range, signal, options)) as string;
    if (offset === 0 && bytes.length <= PIECE_BYTES) return { bytes, length: bytes.length };
    const length = (await this.read(["STRLEN", key], signal)) as number;
    return { bytes: bytes.slice(0, PIECE_BYTES), length: Math.max(length, offset + bytes.length) };
  }
}
