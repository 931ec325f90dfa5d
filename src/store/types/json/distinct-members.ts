/** The members of an object in an argument, whose text may repeat names if it is long (scanner.ts). */
import { randomInt } from "node:crypto";
import {
  childrenOfText,
  type JsonChild,
  JsonText,
  TEXT_BYTES_MAX,
  valueEnd,
} from "../../../base/json/json-text.ts";
import { orderHash } from "../../../base/record/order-hash.ts";
import type { Steps } from "../../jobs/job.ts";

const SLOTS_PER_MEMBER = 1.5;
const STEP_MEMBERS = 256;
/** Clients must not be able to choose names that collide. No result depends on it. */
const SEED = randomInt(2 ** 31);

/** A member, or undefined for a repetition: the caller may pause there. */
type Members = Iterable<JsonChild<JsonText> | undefined>;

/** Returns each name at its first place, with its last value. `admit` is called with the bytes of memory that this takes. */
export function* distinctMembers(object: JsonText, admit: (bytes: number) => void): Steps<Members> {
  if (object.textBytes <= TEXT_BYTES_MAX) return childrenOfText(object);
  const { bytes, end } = object;
  let count = 0;
  for (const _ of childrenOfText(object)) if (count++ % STEP_MEMBERS === 0) yield;
  const slotCount = Math.ceil(count * SLOTS_PER_MEMBER);
  admit(slotCount * Int32Array.BYTES_PER_ELEMENT);
  // A hash table with the last offset of each name. The offset is negative once its member has been returned.
  const offsets = new Int32Array(slotCount);
  const slotOf = (name: JsonText): number => {
    const withQuote = new JsonText(bytes, name.start, name.end + 1);
    for (let slot = orderHash(bytes, name.start, name.end, SEED, SEED) >>> 0; ; slot++) {
      const at = Math.abs(offsets[slot % slotCount]!);
      if (at === 0 || withQuote.isAt(bytes, at, Math.min(end, at + withQuote.textBytes)))
        return slot % slotCount;
    }
  };
  for (const { step } of childrenOfText(object)) {
    offsets[slotOf(step as JsonText)] = (step as JsonText).start;
    if (--count % STEP_MEMBERS === 0) yield;
  }
  return childrenOfText(object).map((member) => {
    const name = member.step as JsonText;
    const slot = slotOf(name);
    const at = offsets[slot]!;
    if (at < 0) return undefined;
    offsets[slot] = -at;
    if (at === name.start) return member;
    const from = at + name.textBytes + 2;
    return { step: name, value: new JsonText(bytes, from, valueEnd(bytes, from, end)) };
  });
}
