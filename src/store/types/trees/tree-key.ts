/**
 * The key of an item in a tree. Keys compare as bytes.
 *
 * Hot: keys are reused.
 */

/** With this bit flipped, signed words compare as unsigned ones do. */
const SIGN_BIT = 1 << 31;

export const viewOf = (bytes: Uint8Array): DataView =>
  new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

export class TreeKey {
  readonly bytes: Buffer;
  readonly view: DataView;
  length: number;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
    this.view = viewOf(bytes);
    this.length = bytes.length;
  }

  /** Returns a negative number, 0 or a positive one if this key is below, equal to or above the `length` bytes at `at`. */
  compareAt(other: DataView, at: number, length: number): number {
    const { view } = this;
    const shared = Math.min(length, this.length);
    let i = 0;
    for (; i + 4 <= shared; i += 4) {
      const mine = view.getInt32(i);
      const theirs = other.getInt32(at + i);
      if (mine !== theirs) return (mine ^ SIGN_BIT) < (theirs ^ SIGN_BIT) ? -1 : 1;
    }
    for (; i < shared; i++) {
      const difference = view.getUint8(i) - other.getUint8(at + i);
      if (difference !== 0) return difference;
    }
    return this.length - length;
  }

  compare(other: TreeKey): number {
    return this.compareAt(other.view, 0, other.length);
  }
}
