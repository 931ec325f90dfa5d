/**
 * A user's program, which test/e2e/package.long.ts compiles and runs beside the installed package. The compiler checks that
 * the tables name every declared member with its type, and the run prints what differs from them.
 */
import { type Dkv, type DkvAddress, type DkvNode, start } from "dkv";

type TypeName<T> = T extends string
  ? "string"
  : T extends number
    ? "number"
    : T extends undefined
      ? "undefined"
      : T extends () => PromiseLike<unknown>
        ? "function"
        : "object";
type Members<T> = { [Name in keyof T]-?: TypeName<T[Name]> };

const ADDRESS: Members<DkvAddress> = {
  url: "string",
  host: "string",
  port: "number",
  httpUrl: "undefined",
  consoleUrl: "undefined",
};
const NODE: Members<DkvNode> = {
  ...ADDRESS,
  pid: "number",
  directory: "string",
  logFile: "string",
  kill: "function",
  start: "function",
};
const DKV: Members<Dkv> = {
  ...ADDRESS,
  nodes: "object",
  writer: "function",
  killWriter: "function",
  stop: "function",
  [Symbol.asyncDispose]: "function",
};

function differences(actual: object, declared: object): string[] {
  return [...Reflect.ownKeys(actual), ...Reflect.ownKeys(declared)]
    .filter((name) => typeof Reflect.get(actual, name) !== Reflect.get(declared, name))
    .map(String);
}

// @ts-expect-error: a set has three nodes.
const refusal = await start({ nodes: 2 }).catch((error: Error) => error.name);
await using dkv = await start({ password: "p@ss word", directives: { timeout: 99 } });
// The types of ioredis would need those of Node, which a user of dkv does not.
const { Redis } = await import(String("ioredis"));
const redis = new Redis(dkv.url);
const timeout = await redis.config("GET", "timeout");
await redis.quit();
const unlike = [...differences(dkv, DKV), ...differences(await dkv.writer(), NODE)];
console.log(JSON.stringify({ refusal, timeout, unlike }));
