/**
 * Scripts that read and write a pair of keys, with other calls between the two. A fault then finds them half done.
 * A write also replaces the one member of a sorted set, which is longer than a page. A read compares that with a fourth key.
 */
import type { Command } from "./client-link.ts";

/** Each APPEND writes the whole value again, so these together are longer than any segment. */
export const WIDE_VALUE_BYTES = 30_000;
export const WIDE_APPENDS = 9;

const PRELUDE = `
  local function member(value) return string.rep('m', 9000) .. value end
  local function linger()
    for i = 1, ARGV[1] do redis.call('exists', KEYS[1]) end
    if ARGV[2] ~= '' then redis.call('select', ARGV[2]) end
  end`;

const WRITE = `${PRELUDE}
  local value = ARGV[3]
  redis.call('zadd', KEYS[3], 0, member(value))
  if ARGV[4] == 'wide' then
    redis.call('set', KEYS[1], string.rep('x', ${WIDE_VALUE_BYTES}))
    for i = 1, ${WIDE_APPENDS} do redis.call('append', KEYS[1], 'x') end
  end
  local one = redis.call('set', KEYS[1], value)
  local old = redis.call('getset', KEYS[4], value)
  if old and old ~= value then assert(redis.call('zrem', KEYS[3], member(old)) == 1) end
  linger()
  return {one, redis.call('set', KEYS[2], value)}`;

const READ = `${PRELUDE}
  local one, value = redis.call('get', KEYS[1]), redis.call('get', KEYS[4])
  local members = redis.call('zrange', KEYS[3], 0, -1)
  assert(table.concat(members) == (value and member(value) or ''), 'the member is not that of the last write')
  linger()
  return {one, redis.call('get', KEYS[2])}`;

export interface PairScript {
  /** The keys are this with one more letter. */
  readonly prefix: string;
  /** Undefined for a read. */
  readonly value: string | undefined;
  readonly callsBetween: number;
  readonly isWide: boolean;
  /** Undefined if both keys are in one database. */
  readonly secondDatabase: number | undefined;
}

export function pairScript(script: PairScript): Command {
  const { prefix, value, callsBetween, isWide, secondDatabase } = script;
  const keys = [..."abzv"].map((letter) => `${prefix}${letter}`);
  const common = [`${keys.length}`, ...keys, `${callsBetween}`, `${secondDatabase ?? ""}`];
  if (value === undefined) return ["EVAL_RO", READ, ...common];
  return ["EVAL", WRITE, ...common, value, isWide ? "wide" : ""];
}
