/** Lints the repository itself: what Biome and the compiler cannot see. */
import { describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import * as path from "node:path";

const ROOT = path.dirname(import.meta.dirname);
const LINES_MAX = 1000;

/** Tracked files; in a copy without git, all files outside the folders that git ignores. */
function listFiles(): string[] {
  const git = Bun.which("git");
  if (git !== null && fs.existsSync(path.join(ROOT, ".git"))) {
    const result = Bun.spawnSync([git, "ls-files", "-z"], { cwd: ROOT });
    const names = result.stdout.toString().split("\0").filter(Boolean);
    if (names.length > 0) return names.filter((name) => fs.existsSync(path.join(ROOT, name)));
  }
  const all = [...new Bun.Glob("**/*").scanSync({ cwd: ROOT, dot: true })];
  return all.filter((name) => !/^(node_modules|\.git|data)\/|\.log$/.test(name));
}

const FILES = listFiles().sort();
const read = (name: string) => fs.readFileSync(path.join(ROOT, name), "utf8");
const isCode = (name: string) => /\.(tsx?|[cm]js)$/.test(name);
const isTest = (name: string) => /\.(test|long)\.ts$/.test(name);
const CODE = FILES.filter(isCode);
const SOURCES = CODE.filter((name) => name.startsWith("src/"));

/** Places where `pattern` occurs, as `file:line: text`. */
function occurrences(names: readonly string[], pattern: RegExp, prepare = (text: string) => text) {
  return names.flatMap((name) =>
    prepare(read(name))
      .split("\n")
      .flatMap((line, index) =>
        pattern.test(line) ? [`${name}:${index + 1}: ${line.trim()}`] : [],
      ),
  );
}

/** Comments become spaces, so that lines keep their numbers; a string with `//` behind a colon (a URL) stays. */
function withoutComments(text: string): string {
  const blank = (comment: string) => comment.replace(/[^\n]/g, " ");
  return text.replace(/\/\*[\s\S]*?\*\//g, blank).replace(/(^|[^:"'`\\])\/\/.*$/gm, "$1");
}

test("every property is awaited, since it could otherwise not fail its test", () => {
  expect(occurrences(CODE, /(?<!await )\bfc\.assert\(/)).toEqual([]);
});

test("every code file but tests opens with a block comment that says what it is", () => {
  const named = CODE.filter((name) => !isTest(name));
  const bare = named.filter((name) => !read(name).startsWith("/**"));
  expect(bare).toEqual([]);
});

test("functions of hot files are constants, which the compiler folds", () => {
  const hot = SOURCES.filter((name) => /\bHot\b/.test(read(name).split("*/", 1)[0]!));
  expect(hot.length).toBeGreaterThan(10);
  expect(occurrences(hot, /^(export )?(async )?function \w/)).toEqual([]);
});

test(`no code file is longer than ${LINES_MAX} lines`, () => {
  const long = CODE.filter((name) => read(name).split("\n").length - 1 > LINES_MAX);
  expect(long).toEqual([]);
});

describe("outside src/base, src/config, src/main.ts, src/app/launch and the browser's src/console/page", () => {
  const inner = SOURCES.filter(
    (name) => !/^src\/(base\/|config\/|app\/launch\/|console\/page\/|main\.ts$)/.test(name),
  );
  const forbidden: [string, RegExp][] = [
    ["time", /\bnew Date\b|\bDate\.|\bperformance\.now\b|\bBun\.nanoseconds\b|\bprocess\.hrtime\b/],
    ["chance", /\bMath\.random\b|\bcrypto\.(random|getRandom)/],
    ["timers", /\b(setTimeout|setInterval|setImmediate)\b|\bBun\.sleep/],
    ["the environment", /\bprocess\.env\b|\bBun\.env\b/],
    ["files", /["'](node:)?fs(\/promises)?["']|\bBun\.(file|write)\(/],
  ];
  for (const [what, pattern] of forbidden) {
    test(`nothing asks the system for ${what}`, () => {
      expect(occurrences(inner, pattern, withoutComments)).toEqual([]);
    });
  }
});

/** The anchors of a page's headings, as GitHub makes them. */
function anchorsOf(page: string): Set<string> {
  const headings = [...read(page).matchAll(/^#+ (.*)$/gm)].map(([, text]) => text!);
  const slug = (text: string) => text.toLowerCase().replace(/[^\p{L}\p{N}\s_-]/gu, "");
  return new Set(headings.map((text) => slug(text).replaceAll(" ", "-")));
}

test("links of the documents lead to files and headings that exist", () => {
  const pages = FILES.filter((name) => name.endsWith(".md"));
  const links = pages.flatMap((page) =>
    [...read(page).matchAll(/\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]+))?\)/g)].map((match) => {
      const target = match[1] === "" ? page : path.join(path.dirname(page), match[1]!);
      return { page, target, anchor: match[2], text: match[0] };
    }),
  );
  const isBroken = ({ target, anchor }: (typeof links)[number]) =>
    !fs.existsSync(path.join(ROOT, target)) ||
    (anchor !== undefined && !anchorsOf(target).has(anchor));
  expect(links.length).toBeGreaterThan(50);
  expect(links.filter(isBroken).map(({ page, text }) => `${page}: ${text}`)).toEqual([]);
});

test("nothing is left to do", () => {
  const marker = new RegExp(
    `\\b(${["TO", "FIX"].map((word) => `${word}${word === "TO" ? "DO" : "ME"}`).join("|")})\\b`,
  );
  const written = FILES.filter((name) => isCode(name) || name.endsWith(".md"));
  expect(occurrences(written, marker)).toEqual([]);
});

test("no tracked file names a path of somebody's machine", () => {
  const text = FILES.filter((name) =>
    /\.(tsx?|css|html|[cm]js|json|md|txt|toml|sh|yml|conf)$|^\.ci\//.test(name),
  );
  const machine = new RegExp(`(^|[\\s"'\`(=:])/(${["work", "root", "home", "Users"].join("|")})/`);
  expect(occurrences(text, machine)).toEqual([]);
});

/** Files that `name` imports or starts as a worker. Types count: a file of interfaces is in use. */
function referencesOf(name: string): string[] {
  const patterns = [
    /\bfrom\s+["'](\.[^"']+)["']/g,
    /\bimport\s*\(?\s*["'](\.[^"']+)["']/g,
    /\b(?:new URL|pathOf)\(\s*["'](\.[^"']+)["']/g,
  ];
  const text = withoutComments(read(name));
  const workers = [...text.matchAll(/\bworkerAddress\("([^"]+)"/g)].map(([, own]) => `src/${own}`);
  const imported = patterns.flatMap((pattern) =>
    [...text.matchAll(pattern)].map((match) => path.join(path.dirname(name), match[1]!)),
  );
  return [...imported, ...workers];
}

test("every file in src is reached from src/main.ts or a test", () => {
  const reached = new Set<string>();
  const pending = ["src/main.ts", ...CODE.filter(isTest)];
  for (let name = pending.pop(); name !== undefined; name = pending.pop()) {
    if (reached.has(name) || !CODE.includes(name)) continue;
    reached.add(name);
    pending.push(...referencesOf(name));
  }
  // Declarations of a package without types are reached by the package's name.
  const sources = SOURCES.filter((name) => !name.endsWith(".d.ts"));
  expect(sources.filter((name) => !reached.has(name))).toEqual([]);
});

test("the browser's code takes only types from the server's, and writes no markup", () => {
  const browser = SOURCES.filter((name) => name.startsWith("src/console/page/"));
  const takesValues = (name: string) =>
    [...read(name).matchAll(/^import (?!type )[^;]*? from "(\.[^"]+)"/gm)].some(([, target]) =>
      /^src\/console\/(?!page\/)/.test(path.join(path.dirname(name), target!)),
    );
  expect(browser.length).toBeGreaterThan(5);
  expect(browser.filter(takesValues)).toEqual([]);
  expect(occurrences(browser, /(inner|outer|Adjacent)HTML/i)).toEqual([]);
});

interface LockEntry {
  readonly resolved?: string;
  readonly optionalDependencies?: Record<string, string>;
}

describe("package-lock.json", () => {
  const { packages } = JSON.parse(read("package-lock.json")) as {
    packages: Record<string, LockEntry>;
  };

  test("names no registry", () => {
    const resolved = Object.keys(packages).filter((name) => packages[name]!.resolved !== undefined);
    expect(resolved).toEqual([]);
  });

  test("has every platform's packages, without which npm ci refuses to run", () => {
    const wanted = Object.values(packages).flatMap((entry) =>
      Object.keys(entry.optionalDependencies ?? {}),
    );
    const missing = wanted.filter((name) => packages[`node_modules/${name}`] === undefined);
    expect(missing).toEqual([]);
  });
});

test("exported types have names of their own", () => {
  const files = new Map<string, string[]>();
  for (const name of SOURCES)
    for (const [, type] of read(name).matchAll(
      /^export (?:abstract )?(?:interface|type|class) (\w+)/gm,
    ))
      files.set(type!, [...(files.get(type!) ?? []), name]);
  expect(files.size).toBeGreaterThan(500);
  expect([...files].filter(([, names]) => names.length > 1)).toEqual([]);
});
