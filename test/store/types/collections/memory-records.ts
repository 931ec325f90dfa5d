/** Parts of a collection in a Map, for tests of pages without a store. */

import { NOT_PATCHED } from "../../../../src/store/records/patches.ts";
import type { Page } from "../../../../src/store/types/collections/page.ts";
import type { PartRecords } from "../../../../src/store/types/collections/parts.ts";

/** Records that are gone from the reader's hands with the next call, as those of a block cache are. */
export class MemoryRecords implements PartRecords {
  readonly records = new Map<number, Buffer>();
  #shown: Buffer | undefined;
  writtenBytes = 0;
  readonly stamp = 0;

  read(_version: number, number: number) {
    this.#shown?.fill(0xee);
    const record = this.records.get(number);
    if (record === undefined) return undefined;
    this.#shown = Buffer.concat([Buffer.alloc(3), record]);
    return { bytes: this.#shown, start: 3, end: this.#shown.length, position: 0 };
  }

  write(_version: number, number: number, bytes: Uint8Array, start: number, end: number): void {
    this.records.set(number, Buffer.from(bytes.slice(start, end)));
    this.writtenBytes += end - start;
  }

  writePage(version: number, number: number, page: Page): number {
    this.write(version, number, page.bytes, 0, page.length);
    return 0;
  }

  optionalCount(wanted: number): number {
    return wanted;
  }

  mayPatch(): boolean {
    return false;
  }

  patchPage(): number {
    return NOT_PATCHED;
  }

  endPatch(): void {}

  patchedAt(): number {
    return 0;
  }

  writeWord(): boolean {
    return false;
  }
}
