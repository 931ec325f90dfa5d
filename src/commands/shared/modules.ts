/** The modules of Redis whose commands are built in. Libraries look for them before they send such a command. */
import type { CommandSpec } from "../../execution/table/command-table.ts";
import { VECTOR_SET_COMMANDS } from "../../execution/table/module-commands.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";

const inCategories =
  (...names: string[]) =>
  (spec: CommandSpec) =>
    names.some((name) => spec.aclCategories.includes(name));

const MODULES = [
  { name: "ReJSON", version: 20803, has: inCategories("json") },
  { name: "bf", version: 20802, has: inCategories("bloom", "cuckoo", "cms", "topk", "tdigest") },
  { name: "search", version: 21005, has: inCategories("search") },
  { name: "timeseries", version: 11202, has: inCategories("timeseries") },
] as const;
const VECTOR_SETS = {
  name: "vectorset",
  version: 1,
  has: (spec: CommandSpec) => VECTOR_SET_COMMANDS.some(({ info }) => info.name === spec.name),
};

export const modulesOf = (isRedis8: boolean) => (isRedis8 ? [...MODULES, VECTOR_SETS] : MODULES);

/** For MODULE LIST and HELLO. */
export function replyModules(reply: ReplyWriter, isRedis8: boolean): void {
  const modules = modulesOf(isRedis8);
  reply.array(modules.length);
  for (const { name, version } of modules) {
    reply.map(4);
    for (const word of ["name", name, "ver"]) reply.bulkString(word);
    reply.integer(version);
    for (const word of ["path", "", "args"]) reply.bulkString(word);
    reply.array(0);
  }
}
