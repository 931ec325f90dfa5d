/** The commands that give fields their expiries, for the end of an AOF. They wait in a file, since there may be any number. */
import type { File } from "../../base/disk/file-system.ts";
import { ScratchSums } from "../../base/disk/scratch-sums.ts";
import { encodeLatin1 } from "../../resp/request-encoder.ts";

const PIECE_BYTES = 256 * 1024;

export class ExpiryCommands {
  readonly #file: File;
  readonly #sums = new ScratchSums();
  #fileBytes = 0;
  /** Commands that are not in the file yet, with one character per byte. */
  #text = "";
  #database = -1;

  constructor(file: File) {
    this.#file = file;
  }

  add(database: number, key: Buffer, field: Uint8Array, expiry: number): void {
    if (database !== this.#database) this.#text += encodeLatin1(["SELECT", `${database}`]);
    this.#database = database;
    const names = [key, Buffer.from(field)].map((bytes) => bytes.toString("latin1"));
    this.#text += encodeLatin1(["HPEXPIREAT", names[0]!, `${expiry}`, "FIELDS", "1", names[1]!]);
    if (this.#text.length >= PIECE_BYTES) this.#spill();
  }

  /** All commands. Each piece is valid until the next one. */
  *pieces(): Generator<Buffer> {
    this.#spill();
    const piece = Buffer.allocUnsafe(PIECE_BYTES);
    for (let offset = 0; offset < this.#fileBytes; offset += PIECE_BYTES)
      yield piece.subarray(0, this.#sums.read(this.#file, piece, offset));
  }

  #spill(): void {
    const bytes = Buffer.from(this.#text, "latin1");
    this.#file.write(bytes, this.#fileBytes);
    this.#sums.add(bytes);
    this.#fileBytes += this.#text.length;
    this.#text = "";
  }
}
