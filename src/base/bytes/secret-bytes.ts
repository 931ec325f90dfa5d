/** Random bytes for passwords and keys. They never come from a seed, not even in a simulation. */
import { randomBytes } from "node:crypto";

export function secretBytes(count: number): Buffer {
  return randomBytes(count);
}
