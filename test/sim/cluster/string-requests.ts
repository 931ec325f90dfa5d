/** The string model's calls as commands, and replies as its results. */
import type { ReplyValue } from "../../support/raw-connection.ts";
import type { StringCall, StringResult } from "../string-model.ts";
import type { Command } from "./client-link.ts";

/** No key ever has this value. */
const NEVER = "never";

/** Chooses one of the commands that have the same effect, without a draw from the simulation's random numbers. */
function oneOf(text: string, ...commands: Command[]): Command {
  return commands[Bun.hash.crc32(text) % commands.length]!;
}

export function commandOf(key: string, call: StringCall): Command {
  switch (call.kind) {
    case "get":
    case "look":
      return ["GET", key];
    case "set":
    case "update": {
      const plain = ["SET", key, call.value];
      return oneOf(call.value, plain, plain, plain, [...plain, "IFNE", NEVER]);
    }
    case "setpx":
      return ["SET", key, call.value, "PX", `${call.ms}`];
    case "setnx":
      return oneOf(call.value, ["SETNX", key, call.value], ["MSETEX", "1", key, call.value, "NX"]);
    case "del":
      return oneOf(key, ["DEL", key], ["DELEX", key, "IFNE", NEVER]);
    case "incr":
      return oneOf(
        `${key}${call.by}`,
        ["INCRBY", key, `${call.by}`],
        ["INCREX", key, "BYINT", `${call.by}`],
      );
    case "append":
      return ["APPEND", key, call.value];
  }
}

export function resultOf(call: StringCall, value: ReplyValue): StringResult {
  switch (call.kind) {
    case "get":
    case "look":
      return value as string | null;
    case "incr":
      return (Array.isArray(value) ? value[0] : value) as number;
    case "append":
      return value as number;
    case "set":
    case "setpx":
    case "update":
      return value === "OK";
    case "setnx":
    case "del":
      return value === 1;
  }
}
