/**
 * Parses paths. A JSONPath begins with `$`. A legacy path is the same without it, and may leave out its first dot.
 *
 *     segment    .name  .*  [choice]  .[choice]     and each of these after a second dot, for all descendants
 *     choice     *   "name",'name',…   1,-2,…   from:to:stride   ?filter
 *     filter     filter || filter   filter && filter   (filter)   operand   operand (== != < <= > >= =~) operand
 *     operand    @ segment…   $ segment…   a string, a number, true, false, null
 *
 * The source has one character per byte.
 */
import { isUtf8 } from "node:buffer";
import {
  type ChildStep,
  JsonKind,
  JsonText,
  lastingText,
  MEMBER_NAME_BYTES_MAX,
  PATH_BYTES_MAX,
} from "../../../base/json/json-text.ts";
import { CommandError } from "../../../base/reply-errors.ts";
import { PATTERN_STATES_MAX, patternOf } from "./comparison.ts";
import type { JsonRoute } from "./editor.ts";
import { parseJson } from "./scanner.ts";

export const LONG_PATH = new CommandError(`ERR a path has at most ${PATH_BYTES_MAX} bytes`);
const SEGMENTS_MAX = 1024;
const PARENTHESES_MAX = 32;
const FILTER_DEPTH_MAX = 3;
const PATTERNS_MAX = 16;
/** Each `..` after the first reads a value again for each level above it. */
const ASSUMED_DEPTH = 16;
const PASSES_MAX = 2 ** 20;
const CACHED_PATHS_MAX = 1024;
const CACHED_BYTES_MAX = 128;

const NAME = /[^\0- .[\]()*,'"=!<>&|?]+/y;
const INDEX = /-?\d+/y;
const SCALAR = /-?\d[\d.eE+-]*|true|false|null/y;
const OPERATOR = /==|!=|<=|>=|=~|<|>/y;
const SPACE = /[ \t\r\n]*/y;
const ESCAPES = /\\u[\da-fA-F]{4}|\\.|[^ !#-\xff]/gs;

export type Comparison = "==" | "!=" | "<" | "<=" | ">" | ">=" | "=~";

export interface PathQuery {
  readonly isFromRoot: boolean;
  readonly segments: readonly PathSegment[];
}

export type PathOperand = JsonText | PathQuery;

export type PathFilter =
  | { readonly type: "or" | "and"; readonly terms: readonly PathFilter[] }
  | { readonly type: "exists"; readonly operand: PathOperand }
  | {
      readonly type: "compare";
      readonly operator: Comparison;
      readonly left: PathOperand;
      readonly right: PathOperand;
    };

export type PathSegment =
  | { readonly type: "steps"; readonly steps: readonly ChildStep[] }
  | { readonly type: "slice"; readonly from: number; readonly to: number; readonly stride: number }
  | { readonly type: "filter"; readonly filter: PathFilter }
  | { readonly type: "children" | "descendants" };

export interface JsonPath {
  readonly source: string;
  readonly isLegacy: boolean;
  readonly segments: readonly PathSegment[];
  /** Leads to the value below which the path reads everything. */
  readonly route: JsonRoute;
  /** Whether the route is the whole path. It has one match at most then. */
  readonly isStatic: boolean;
  /** Estimates how often the path reads each byte below its route. */
  readonly passes: number;
}

/** Returns the form in JSON of an escape or a special byte. An unknown escape keeps its backslash, as patterns need it. */
function jsonEscape(found: string): string {
  if (found === "\\'") return "'";
  return /^\\(?:u....|["\\/bfnrt])$/.test(found) ? found : JSON.stringify(found).slice(1, -1);
}

const cachedPaths = new Map<string, JsonPath>();
/** Paths that differ in an index share their names. */
const cachedNames = new Map<string, PathSegment>();

function remember<T>(cache: Map<string, T>, source: string, parsed: T): void {
  if (cache.size === CACHED_PATHS_MAX) cache.clear();
  cache.set(source, parsed);
}

class PathParser {
  readonly #source: string;
  #at = 0;
  #segmentCount = 0;
  #patternCount = 0;
  #stateCount = 0;
  #descentCount = 0;
  #filterDepth = 0;
  #parentheses = 0;
  #readsRoot = false;

  constructor(source: string) {
    this.#source = source;
  }

  parse(): JsonPath {
    const source = this.#source;
    const isLegacy = !/^\$(?:$|[.[])/.test(source);
    const segments: PathSegment[] = [];
    if (!isLegacy || source === ".") this.#at++;
    else if (source[0] !== ".") segments.push(this.#afterDot());
    this.#addSegments(segments);
    if (this.#at < source.length) this.#fail("expected '.' or '['");
    const route: ChildStep[] = [];
    for (const segment of segments) {
      if (this.#readsRoot || segment.type !== "steps" || segment.steps.length > 1) break;
      route.push(segment.steps[0]!);
    }
    const repetitions = ASSUMED_DEPTH ** Math.max(0, this.#descentCount - 1);
    const passes = Math.min(PASSES_MAX, repetitions * (1 + this.#stateCount));
    return {
      source,
      isLegacy,
      segments,
      route,
      passes,
      isStatic: route.length === segments.length,
    };
  }

  #fail(problem: string, at = this.#at): never {
    throw new CommandError(`ERR invalid path at offset ${at}: ${problem}`);
  }

  #match(pattern: RegExp): string | undefined {
    const from = this.#at;
    pattern.lastIndex = from;
    if (!pattern.test(this.#source)) return undefined;
    this.#at = pattern.lastIndex;
    return this.#source.slice(from, this.#at);
  }

  /** Skips white space, and returns the next character. */
  #peek(): string | undefined {
    if (this.#source.charCodeAt(this.#at) <= 0x20) this.#match(SPACE);
    return this.#source[this.#at];
  }

  #take(token: string): boolean {
    if (this.#peek() !== token[0] || !this.#source.startsWith(token, this.#at)) return false;
    this.#at += token.length;
    return true;
  }

  #expect(token: string): void {
    if (!this.#take(token)) this.#fail(`expected '${token}'`);
  }

  #addSegments(segments: PathSegment[]): PathSegment[] {
    for (;;) {
      if (this.#take("..")) {
        segments.push({ type: "descendants" });
        this.#descentCount++;
      } else if (!this.#take(".") && this.#peek() !== "[") return segments;
      segments.push(this.#afterDot());
    }
  }

  #afterDot(): PathSegment {
    if (++this.#segmentCount > SEGMENTS_MAX)
      this.#fail(`a path has at most ${SEGMENTS_MAX} segments`);
    if (this.#take("*")) return { type: "children" };
    if (this.#take("[")) {
      const segment = this.#choice();
      this.#expect("]");
      return segment;
    }
    const at = this.#at;
    const name = this.#match(NAME) ?? this.#fail("expected a name, '*' or '['");
    let segment = cachedNames.get(name);
    if (segment !== undefined) return segment;
    const bytes = Buffer.from(name.replaceAll("\\", "\\\\"), "latin1");
    if (!isUtf8(bytes)) this.#fail("expected UTF-8", at);
    segment = { type: "steps", steps: [this.#checkName(new JsonText(bytes))] };
    if (this.#source.length <= CACHED_BYTES_MAX) remember(cachedNames, name, segment);
    return segment;
  }

  #checkName(name: JsonText): JsonText {
    if (name.textBytes > MEMBER_NAME_BYTES_MAX)
      this.#fail(`a name has at most ${MEMBER_NAME_BYTES_MAX} bytes`);
    return name;
  }

  #choice(): PathSegment {
    if (this.#take("*")) return { type: "children" };
    if (this.#take("?")) {
      if (++this.#filterDepth > FILTER_DEPTH_MAX)
        this.#fail(`filters nest at most ${FILTER_DEPTH_MAX} levels`);
      const filter = this.#alternatives();
      this.#filterDepth--;
      return { type: "filter", filter };
    }
    const first = this.#index();
    if (this.#take(":")) {
      const to = this.#index() ?? Infinity;
      const stride = (this.#take(":") ? this.#index() : undefined) ?? 1;
      if (stride < 1) this.#fail("the step of a slice has to be positive");
      return { type: "slice", from: first ?? 0, to, stride };
    }
    const steps = [first ?? this.#step()];
    while (this.#take(",")) steps.push(this.#step());
    return { type: "steps", steps };
  }

  #index(): number | undefined {
    this.#peek();
    const digits = this.#match(INDEX);
    return digits === undefined ? undefined : Number(digits) || 0;
  }

  #step(): ChildStep {
    const string = this.#string();
    if (string !== undefined) return this.#checkName(string.inner);
    return this.#index() ?? this.#fail("expected an index, or a name in quotes");
  }

  #string(): JsonText | undefined {
    const source = this.#source;
    const quote = this.#peek();
    if (quote !== '"' && quote !== "'") return undefined;
    const start = this.#at++;
    while (source[this.#at] !== quote) {
      if (this.#at >= source.length) this.#fail("the string has no end", start);
      this.#at += source[this.#at] === "\\" ? 2 : 1;
    }
    const inner = source.slice(start + 1, this.#at++).replace(ESCAPES, jsonEscape);
    return this.#literal(`"${inner}"`, "expected UTF-8 without lone surrogates", start);
  }

  #literal(json: string, problem: string, at: number): JsonText {
    try {
      return lastingText(parseJson([Buffer.from(json, "latin1")], 0).text.toString());
    } catch (error) {
      if (error instanceof CommandError) this.#fail(problem, at);
      throw error;
    }
  }

  #alternatives(): PathFilter {
    return this.#joined("or", "||", () => this.#joined("and", "&&", () => this.#term()));
  }

  #joined(type: "or" | "and", token: string, read: () => PathFilter): PathFilter {
    const terms = [read()];
    while (this.#take(token)) terms.push(read());
    return terms.length === 1 ? terms[0]! : { type, terms };
  }

  #term(): PathFilter {
    if (this.#take("(")) {
      if (++this.#parentheses > PARENTHESES_MAX)
        this.#fail(`parentheses nest at most ${PARENTHESES_MAX} levels`);
      const filter = this.#alternatives();
      this.#expect(")");
      this.#parentheses--;
      return filter;
    }
    const left = this.#operand();
    this.#peek();
    const operator = this.#match(OPERATOR) as Comparison | undefined;
    if (operator === undefined) return { type: "exists", operand: left };
    this.#peek();
    const at = this.#at;
    const right = this.#operand();
    if (operator === "=~" && right instanceof JsonText && right.kind === JsonKind.STRING) {
      if (++this.#patternCount > PATTERNS_MAX)
        this.#fail(`a path has at most ${PATTERNS_MAX} patterns`, at);
      const pattern = patternOf(right);
      if (typeof pattern === "string") this.#fail(pattern, at);
      this.#stateCount += pattern.programSize();
    } else if (operator === "=~") this.#stateCount += PATTERN_STATES_MAX;
    return { type: "compare", operator, left, right };
  }

  #operand(): PathOperand {
    const isFromRoot = this.#take("$");
    this.#readsRoot ||= isFromRoot;
    if (isFromRoot || this.#take("@")) return { isFromRoot, segments: this.#addSegments([]) };
    const at = this.#at;
    return (
      this.#string() ??
      this.#literal(this.#match(SCALAR) ?? "", "expected '@', '$' or a scalar", at)
    );
  }
}

/** Throws a CommandError with the offset of a mistake. */
export function parsePath(source: string): JsonPath {
  if (source.length > PATH_BYTES_MAX) throw LONG_PATH;
  let path = cachedPaths.get(source);
  if (path !== undefined) return path;
  path = new PathParser(source).parse();
  if (source.length <= CACHED_BYTES_MAX) remember(cachedPaths, source, path);
  return path;
}
