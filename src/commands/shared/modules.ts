/** The modules of Redis whose commands are built in. Libraries look for them before they send such a command. */
import type { ReplyWriter } from "../../resp/reply-writer.ts";

/** `categories` are the ACL categories of a module's commands. */
export const MODULES = [
  { name: "ReJSON", version: 20803, categories: ["json"] },
  { name: "bf", version: 20802, categories: ["bloom", "cuckoo", "cms", "topk", "tdigest"] },
  { name: "search", version: 21005, categories: ["search"] },
  { name: "timeseries", version: 11202, categories: ["timeseries"] },
] as const;

/** For MODULE LIST and HELLO. */
export function replyModules(reply: ReplyWriter): void {
  reply.array(MODULES.length);
  for (const { name, version } of MODULES) {
    reply.map(4);
    for (const word of ["name", name, "ver"]) reply.bulkString(word);
    reply.integer(version);
    for (const word of ["path", "", "args"]) reply.bulkString(word);
    reply.array(0);
  }
}
