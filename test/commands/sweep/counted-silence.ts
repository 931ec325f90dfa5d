/**
 * A preload that measures silence (silence-probe.ts) in ticks. It adds one to each loop and function of the source, so it also sees
 * the work that dkv fails to count, and the result does not depend on the machine.
 */
import { readFileSync } from "node:fs";
import { type CallExpression, type Node, parseSync, Visitor } from "oxc-parser";
import { probeSilence } from "./silence-probe.ts";

const TICK = "__ticks[0]++";
/** Calls that take the runtime as long as many ticks. */
const COSTLY_METHODS = /^(add|set|delete|get|has|from|subarray|toString|copy)$/;
const COSTLY_TICKS = 25;
const NOTABLE_TICKS = 100_000;
const SOURCE =
  /\/src\/(base|commands|execution|rdb|resp|routing|search|server|store|lsm|wal)\/.*\.ts$/;

function withTicks(path: string): string {
  const text = readFileSync(path, "utf8");
  const insertions: [at: number, text: string][] = [];
  const inLoop = ({ body }: { body: Node }) => {
    insertions.push([body.start, `if (${TICK} < 0); else `]);
  };
  const inFunction = ({ body }: { body: Node | null }) => {
    if (body?.type === "BlockStatement") insertions.push([body.start + 1, `${TICK};`]);
    else if (body !== null) insertions.push([body.start, `${TICK} < 0 ? 0 : `]);
  };
  const inCall = ({ callee, arguments: [first] }: CallExpression) => {
    const method =
      callee.type === "MemberExpression" ? text.slice(callee.property.start, callee.end) : "";
    if (COSTLY_METHODS.test(method) && first !== undefined && first.type !== "SpreadElement")
      insertions.push([first.start, `(__ticks[0] += ${COSTLY_TICKS}) < 0 ? 0 : `]);
  };
  const loops = ["ForStatement", "ForOfStatement", "WhileStatement", "DoWhileStatement"];
  const functions = ["FunctionDeclaration", "FunctionExpression", "ArrowFunctionExpression"];
  const visits = [
    ["CallExpression", inCall],
    ...loops.map((type) => [type, inLoop]),
    ...functions.map((type) => [type, inFunction]),
  ];
  new Visitor(Object.fromEntries(visits)).visit(parseSync(path, text).program);
  insertions.sort(([a], [b]) => a - b).push([text.length, ""]);
  return insertions
    .map(([at, tick], index) => text.slice(insertions[index - 1]?.[0], at) + tick)
    .join("");
}

if (Bun.isMainThread) {
  const ticks = new Float64Array(1);
  Object.assign(globalThis, { __ticks: ticks });
  Bun.plugin({
    name: "ticks",
    setup: (build) => {
      build.onLoad({ filter: SOURCE }, ({ path }) => ({ contents: withTicks(path), loader: "ts" }));
    },
  });
  await probeSilence(() => ticks[0]!, NOTABLE_TICKS);
}
