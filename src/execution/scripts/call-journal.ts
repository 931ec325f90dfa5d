/**
 * The commands that a long script has called and that have to run again. All lie in one buffer, without an object each:
 *
 *     command id, protocol, database, seed, checksum of the reply, count     int32 each
 *     count × (length: int32, bytes)
 */
import { wordAt } from "../../base/bytes.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { Request } from "../../resp/request.ts";
import { COMMANDS, type CommandSpec } from "../table/command-table.ts";
import { bytesOfRequest } from "./script-run.ts";

export interface JournaledCall {
  readonly spec: CommandSpec;
  readonly protocol: 2 | 3;
  readonly database: number;
  readonly seed: number;
  readonly checksum: number;
  readonly request: Request;
}

const WORD_BYTES = 4;
/** A replay is one step, and must end well within the lease of a writer. */
const CALLS_MAX = 250_000;

export class CallJournal {
  readonly #bytesMax: number;
  #bytes = Buffer.alloc(0);
  #length = 0;
  #count = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  add({ spec, protocol, database, seed, checksum, request }: JournaledCall): void {
    const header = [spec.id, protocol, database, seed, checksum, request.count];
    const end =
      this.#length + (header.length + request.count) * WORD_BYTES + bytesOfRequest(request);
    if (end > this.#bytesMax || ++this.#count > CALLS_MAX)
      throw new Refusal(
        `ERR the script has more than ${CALLS_MAX} writes, or more than ${this.#bytesMax} bytes of them, and nothing was written: divide its work`,
      );
    if (end > this.#bytes.length)
      this.#bytes = Buffer.concat([this.#bytes], Math.min(2 * end, this.#bytesMax));
    let at = this.#length;
    for (const word of header) at = this.#bytes.writeInt32LE(word, at);
    for (let i = 0; i < request.count; i++) {
      at = this.#bytes.writeInt32LE(request.byteLength(i), at);
      request.copyTo(i, this.#bytes, at);
      at += request.byteLength(i);
    }
    this.#length = end;
  }

  /** Each call is valid until the next one. */
  replay(run: (call: JournaledCall) => void): void {
    const request = new Request();
    request.bytes = this.#bytes;
    let at = 0;
    const next = () => {
      at += WORD_BYTES;
      return wordAt(this.#bytes, at - WORD_BYTES);
    };
    while (at < this.#length) {
      const call = {
        spec: COMMANDS[next()]!,
        protocol: next() as 2 | 3,
        database: next(),
        seed: next(),
        checksum: next(),
        request,
      };
      request.count = next();
      request.reserve(request.count);
      for (let i = 0; i < request.count; i++) {
        const length = next();
        request.starts[i] = at;
        at += length;
        request.ends[i] = at;
      }
      run(call);
    }
  }
}
