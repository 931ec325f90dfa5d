/** Writes the hashes, lists, sets and sorted sets on which the cells work. */
import { encodeCommand, pipeline } from "../client.ts";

/** redis-benchmark puts a random number of 12 digits in its place. */
export const ANY = "__rand_int__";
const LOADED_TOGETHER = 200;

export const digits = (number: number, width = 12): string => String(number).padStart(width, "0");

const fieldName = (i: number) => `field:${digits(i, 2)}`;
const memberName = (i: number) => `member:${digits(i)}`;

/** A request that adds the elements [from, to) to a collection. */
function addition(
  type: string,
  name: string,
  from: number,
  to: number,
  nameOf = fieldName,
): Buffer {
  const words = [{ hash: "HSET", list: "RPUSH", set: "SADD" }[type] ?? "ZADD", `${type}:${name}`];
  for (let i = from; i < to; i++) {
    if (type === "zset") words.push(`${i}`);
    if (type === "list") words.push(`job:${digits(i)}`);
    else words.push(nameOf(i));
    if (type === "hash") words.push(`v:${digits(i)}`);
  }
  return encodeCommand(words);
}

/** Adds the members [from, to) to the collection `type:name`. `member:__rand_int__` finds them. */
export function addMembers(
  port: number,
  type: string,
  name: string,
  from: number,
  to: number,
): Promise<void> {
  return pipeline(port, Math.ceil((to - from) / LOADED_TOGETHER), (i) => {
    const first = from + i * LOADED_TOGETHER;
    return addition(type, name, first, Math.min(to, first + LOADED_TOGETHER), memberName);
  });
}

/** Writes `count` collections of `elements` each. `type:__rand_int__` finds them. */
export function addSmall(
  port: number,
  type: string,
  count: number,
  elements: number,
): Promise<void> {
  return pipeline(port, count, (i) => addition(type, digits(i), 0, elements));
}
