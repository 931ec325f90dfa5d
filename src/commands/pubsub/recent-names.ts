/**
 * Turns names of channels into strings, and keeps the recent ones. A new string costs a call into the runtime, and its hash at
 * the first lookup: more than all the rest of PUBLISH (npm run bench -- pubsub).
 *
 * Hot: once a channel.
 */
import type { Request } from "../../resp/request.ts";

const PLACES = 4096;
const NAME_BYTES_MAX = 96;

/** Each name has one place, by its hash, and replaces the name that was there. */
const recent: string[] = Array.from({ length: PLACES }, () => "");

/** Returns argument `index` with one character per byte. REQUIRES: it is not large. */
export const nameArgument = (request: Request, index: number): string => {
  const { bytes } = request;
  const start = request.starts[index]!;
  const length = request.ends[index]! - start;
  if (length > NAME_BYTES_MAX) return request.latin1(index);
  let hash = length;
  for (let i = 0; i < length; i++) hash = Math.imul(hash ^ bytes[start + i]!, 0x01000193);
  const place = (hash ^ (hash >>> 15)) & (PLACES - 1);
  const known = recent[place]!;
  let isSame = known.length === length;
  for (let i = 0; isSame && i < length; i++) isSame = known.charCodeAt(i) === bytes[start + i];
  if (!isSame) recent[place] = request.latin1(index);
  return recent[place]!;
};
