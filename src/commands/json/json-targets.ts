/**
 * The values that a JSON command changes. A job finds the routes to all matches first. Then the command's unit changes them,
 * the deepest first: so no change moves a value that is still to come.
 */

import {
  type ChildStep,
  DEPTH_MAX,
  type JsonText,
  lastingText,
} from "../../base/json/json-text.ts";
import { CommandError } from "../../base/reply-errors.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { JsonDocument } from "../../store/types/json/document.ts";
import type { JsonChange, JsonRoute } from "../../store/types/json/editor.ts";
import type { JsonPath } from "../../store/types/json/path.ts";
import { type JsonSelection, routeOf } from "../../store/types/json/selection.ts";
import type { JsonValue } from "../../store/types/json/stored-form.ts";
import { openDocument } from "./json-arguments.ts";
import { reachOf, readInJob } from "./json-jobs.ts";

/** Other clients wait while the matches are changed. */
const TARGETS_MAX = 250_000;
/** The memory of a route or a name, that of each step, and the work that a change does for a step. */
const OBJECT_BYTES = 128;
const STEP_BYTES = 16;
const STEP_WORK = 256;
const TOO_MANY = new CommandError(
  `ERR a command changes at most ${TARGETS_MAX} values: use slices of the array, or a narrower path`,
);
const TOO_DEEP = new CommandError(`ERR a document nests at most ${DEPTH_MAX} levels`);
const TOO_MUCH = new CommandError(
  "ERR the value is too long to be written to all matches at once: use a narrower path",
);

/** Equal names in the result are the same object. */
function* collectRoutes(selection: JsonSelection, path: JsonPath): Steps<JsonRoute[]> {
  const routes: JsonRoute[] = [];
  const names = new Map<string, JsonText>();
  const kept = (step: ChildStep): ChildStep => {
    selection.spend(STEP_WORK + (typeof step === "number" ? 0 : step.textBytes));
    if (typeof step === "number") return step;
    const name = step.toString();
    if (!names.has(name)) {
      selection.reader.use(OBJECT_BYTES + 2 * step.textBytes);
      names.set(name, lastingText(name));
    }
    return names.get(name)!;
  };
  yield* selection.visit(path, (match) => {
    const route = routeOf(match).map(kept);
    if (routes.push(route) > TARGETS_MAX) throw TOO_MANY;
    selection.reader.use(OBJECT_BYTES + route.length * STEP_BYTES);
    return false;
  });
  return routes;
}

/** Returns the routes to the matches. That of a static path may lead nowhere. REQUIRES: the document is open, and exists. */
export function* routesOf(
  context: CommandContext,
  path: JsonPath,
  keyIndex = 1,
): Steps<readonly JsonRoute[]> {
  if (path.isStatic) return [path.route];
  const routes = yield* readInJob(context, keyIndex, reachOf(context, path), (selection) =>
    collectRoutes(selection, path),
  );
  openDocument(context, keyIndex);
  return routes;
}

/** Returns the indexes of the routes in the order of their changes. */
const deepestFirst = (routes: readonly JsonRoute[]): readonly number[] =>
  [...routes.keys()].sort((a, b) => routes[b]!.length - routes[a]!.length);

/** Returns true if both routes lead to elements of one array, and `next` to a later one. */
function isLaterElement(route: JsonRoute, next: JsonRoute): boolean {
  const last = route.length - 1;
  if (next.length !== route.length || typeof route[last] !== "number") return false;
  for (let depth = 0; depth < last; depth++) if (route[depth] !== next[depth]) return false;
  return (next[last] as number) > route[last];
}

/** Also gets the index of the route. */
type MatchChange = (value: JsonValue, index: number) => ReturnType<JsonChange>;

/** Changes the values at the routes. Elements of one array are changed together. */
export const updateAll = (
  document: JsonDocument,
  routes: readonly JsonRoute[],
  change: MatchChange,
): Steps<unknown> =>
  routes.length === 1
    ? document.update(routes[0]!, (value) => change(value, 0))
    : updateMany(document, routes, change);

function* updateMany(
  document: JsonDocument,
  routes: readonly JsonRoute[],
  change: MatchChange,
): Steps {
  const order = deepestFirst(routes);
  for (let from = 0, to = 1; from < order.length; from = to++) {
    yield;
    while (to < order.length && isLaterElement(routes[order[to - 1]!]!, routes[order[to]!]!)) to++;
    const route = routes[order[from]!]!;
    let at = from;
    const changeNext = (value: JsonValue) => change(value, order[at++]!);
    if (to - from === 1) yield* document.update(route, changeNext);
    else {
      const indexes = order.slice(from, to).map((index) => routes[index]!.at(-1) as number);
      yield* document.update(route.slice(0, -1), (array) =>
        document.editor.updateElements(array, indexes, changeNext),
      );
    }
  }
}

/** More than an array has elements. */
const RANKS_PER_LEVEL = 2 ** 40;

/** A route ends at each null. */
type RouteTree = Map<ChildStep, RouteTree | null>;

/** Leaves out repeated routes, and those that lead through another. The rest is in an order for removal: high indexes first. */
export function* outermost(routes: readonly JsonRoute[]): Steps<readonly JsonRoute[]> {
  if (routes.length === 1) return routes;
  const top: RouteTree = new Map();
  const isNew = (route: JsonRoute): boolean => {
    let tree = top;
    for (const [depth, step] of route.entries()) {
      if (tree.get(step) === null) return false;
      if (!tree.has(step)) tree.set(step, depth === route.length - 1 ? null : new Map());
      tree = tree.get(step)!;
    }
    return true;
  };
  // A sort of the routes themselves could not pause.
  const byRank = new Map<number, JsonRoute[]>();
  for (const route of routes) {
    const step = route.at(-1);
    const rank = route.length * RANKS_PER_LEVEL + (typeof step === "number" ? step : -1);
    if (byRank.get(rank)?.push(route) === undefined) byRank.set(rank, [route]);
    yield;
  }
  const kept: JsonRoute[] = [];
  for (const rank of Float64Array.from(byRank.keys()).sort())
    for (const route of byRank.get(rank)!) {
      if (isNew(route)) kept.push(route);
      yield;
    }
  return kept.reverse();
}

/** Throws a CommandError unless each route may get so many more bytes and levels. */
export function checkGrowth(
  { store }: CommandContext,
  routes: readonly JsonRoute[],
  bytes: number,
  depth: number,
): void {
  if (routes.length > 1 && routes.length * bytes > store.unitBytesMax) throw TOO_MUCH;
  for (const route of routes) if (route.length + depth > DEPTH_MAX) throw TOO_DEEP;
}
