/** Compares two strings in pages. HyperLogLogs are compared by their registers: encoding and cached count may differ. */
import type { ByteBudget } from "../../base/memory/byte-budget.ts";
import { PAGE_BYTES, type RemoteValue } from "../remote/remote-value.ts";
import { type Difference, differs, shown } from "./difference.ts";

/** Read without asking for the length. It holds a dense HyperLogLog. */
const FIRST_BYTES = 16 * 1024;
const EXCERPT_BYTES = 24;
const REGISTERS = 16_384;
const HEADER_BYTES = 16;

export async function compareStrings(
  source: RemoteValue,
  target: RemoteValue,
  budget: ByteBudget,
): Promise<Difference | undefined> {
  const read = (start: number, count: number) =>
    Promise.all([source.bytes(start, count), target.bytes(start, count)]);
  const [first, other] = await read(0, FIRST_BYTES);
  if (first !== other) return isSameLog(first, other) ? undefined : differsAt(0, first, other);
  if (first.length < FIRST_BYTES) return undefined;
  await budget.acquire(PAGE_BYTES);
  try {
    for (let start = FIRST_BYTES; ; start += PAGE_BYTES) {
      const [a, b] = await read(start, PAGE_BYTES);
      if (a !== b) return differsAt(start, a, b);
      if (a.length < PAGE_BYTES) return undefined;
    }
  } finally {
    budget.release(PAGE_BYTES);
  }
}

function differsAt(start: number, a: string, b: string): Difference {
  if (start === 0 && Math.max(a.length, b.length) <= EXCERPT_BYTES)
    return differs("contents", "value", shown(a), shown(b));
  let at = 0;
  while (a[at] === b[at]) at++;
  const excerpt = (text: string) => shown(text.slice(at, at + EXCERPT_BYTES));
  return differs("contents", `value from byte ${start + at}`, excerpt(a), excerpt(b));
}

function isSameLog(a: string, b: string): boolean {
  const registers = registersOf(a);
  return registers !== undefined && registersOf(b)?.equals(registers) === true;
}

/** Returns undefined if `text` is no HyperLogLog. */
function registersOf(text: string): Buffer | undefined {
  const isDense = text.startsWith("HYLL\0\0\0\0");
  if (!isDense && !text.startsWith("HYLL\x01\0\0\0")) return undefined;
  const bytes = Buffer.from(text.slice(HEADER_BYTES), "latin1");
  const registers = Buffer.alloc(REGISTERS);
  if (isDense) {
    for (let at = 0, bit = 0; at < REGISTERS; at++, bit += 6)
      registers[at] = ((bytes[bit >> 3]! | (bytes[(bit >> 3) + 1]! << 8)) >> (bit & 7)) & 63;
    return bytes.length === (REGISTERS * 6) / 8 ? registers : undefined;
  }
  // 00llllll and 01llllll llllllll are runs of zeros; 1vvvvvll is a run of a value. Each number is one less.
  let count = 0;
  for (let at = 0; at < bytes.length && count <= REGISTERS; at++) {
    const byte = bytes[at]!;
    if (byte < 0x40) count += byte + 1;
    else if (byte < 0x80) count += ((byte & 0x3f) << 8) + bytes[++at]! + 1;
    else for (let run = byte & 3; run >= 0; run--) registers[count++] = ((byte >> 2) & 31) + 1;
  }
  return count === REGISTERS && text.length < FIRST_BYTES ? registers : undefined;
}
