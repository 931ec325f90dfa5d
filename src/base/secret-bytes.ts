/** Random bytes for passwords. They never come from a seed, not even in a simulation. */
import { randomBytes } from "node:crypto";

export function secretBytes(count: number): Buffer {
  return randomBytes(count);
}
