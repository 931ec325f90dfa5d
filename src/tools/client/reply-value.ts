/** Replies of RESP2 as values, decoded by redis-parser; for tools that read replies rather than show them. */

import RedisParser from "redis-parser";
import { replyMapOf } from "../../base/text/reply-map.ts";
import { CLUSTER_HINT, PASSWORD_HINT, ToolError } from "../tool-error.ts";

export type ReplyValue = string | number | null | Error | readonly ReplyValue[];

/** REQUIRES: one whole reply. */
export function decodeReply(reply: Buffer): ReplyValue {
  let value: ReplyValue = null;
  const keep = (decoded: unknown) => {
    value = decoded as ReplyValue;
  };
  const parser = new RedisParser({
    returnBuffers: false,
    returnReply: keep,
    returnError: keep,
    returnFatalError: keep,
  });
  parser.execute(reply);
  return value;
}

function refusal({ message }: Error): ToolError {
  if (message.includes("cluster support disabled"))
    return new ToolError("the server is not a node of a cluster", { hint: CLUSTER_HINT });
  return new ToolError(message, message.startsWith("NOAUTH") ? { hint: PASSWORD_HINT } : {});
}

/** The text of a reply that is to be text. Throws ToolError with the error that came in its place. */
export function textOf(reply: Buffer): string {
  const value = decodeReply(reply);
  if (value instanceof Error) throw refusal(value);
  return typeof value === "string" ? value : "";
}

/** The elements of a reply that is to be an array. Throws ToolError with the error that came in its place. */
export function listOf(reply: Buffer): readonly ReplyValue[] {
  const value = decodeReply(reply);
  if (value instanceof Error) throw refusal(value);
  return Array.isArray(value) ? value : [];
}

export const mapOf = replyMapOf<ReplyValue>;

/** The fields of INFO and CLUSTER INFO. */
export function infoFields(text: string): ReadonlyMap<string, string> {
  const fields = new Map<string, string>();
  for (const line of text.split("\r\n")) {
    const colon = line.indexOf(":");
    if (colon > 0 && !line.startsWith("#")) fields.set(line.slice(0, colon), line.slice(colon + 1));
  }
  return fields;
}
