/**
 * Chooses the pages that are loaded together with one that a unit has missed. Without them, HMGET of 64 fields on a slow disk
 * would wait for 64 reads, one after the other.
 */
import { orderHash } from "../../base/record/order-hash.ts";
import { hashedPageOf } from "../types/collections/hashed-pages.ts";
import type { Root } from "../types/collections/root.ts";

const NAMED_PAGES_MAX = 512;
/** Pages that follow the missed one: some blocks of a table. */
const FOLLOWING_PAGES = 64;

/**
 * Returns numbers of pages. `names` are the fields or members that the client's commands look up, in order. `isRepeated`: the
 * unit has missed the page shortly before this one, so it is likely to read on.
 */
export function upcomingPages(
  { hashed }: Root,
  missed: number,
  names: Iterable<Uint8Array>,
  isRepeated: boolean,
): number[] {
  const pages: number[] = [];
  for (const name of missed < hashed.pageCount ? names : []) {
    const hash = orderHash(name, 0, name.length, hashed.seedLow, hashed.seedHigh);
    const page = hashedPageOf(hash, hashed.pageCount);
    // The names before the missed one have been read.
    if (pages.length > 0 || page === missed) pages.push(page);
    if (pages.length === NAMED_PAGES_MAX) break;
  }
  if (pages.length > 0 || !isRepeated) return pages;
  return Array.from({ length: FOLLOWING_PAGES }, (_, index) => missed + 1 + index);
}

/** Whether page `missed` follows so soon after `before` that the pages are read in their order. */
export const isReadingOn = (before: number, missed: number): boolean =>
  missed > before && missed <= before + 2 * FOLLOWING_PAGES;
