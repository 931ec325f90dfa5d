/** Reads an array of names and values, as RESP2 sends a map. Any other reply gives an empty map. */
export function replyMapOf<Value>(reply: Value | undefined): ReadonlyMap<string, Value> {
  const map = new Map<string, Value>();
  if (!Array.isArray(reply)) return map;
  for (let at = 0; at + 1 < reply.length; at += 2) map.set(`${reply[at]}`, reply[at + 1]);
  return map;
}
