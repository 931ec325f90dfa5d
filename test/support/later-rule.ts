/** Lets a test treat an ACL rule as one that a later release has added. */
import { RULES_SINCE } from "../../src/base/record/formats.ts";

/** Pretends that the ACL rules for TRIAL are new in dkv `since`, until the result is disposed of. */
export function withLaterRule(since: string): Disposable {
  const rows = RULES_SINCE as (typeof RULES_SINCE)[number][];
  rows.push([since, /(?<= "?)[+-]trial(\|[^ )]*|(?=[ )]|$))/]);
  return { [Symbol.dispose]: () => void rows.pop() };
}
