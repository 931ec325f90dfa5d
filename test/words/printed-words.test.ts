/** The programs say "primary". Only documented names, and values that programs read, have `writer`. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type Node, parseSync, Visitor } from "oxc-parser";

const ROOT = join(import.meta.dirname, "../..");
/** Names with an underscore or in camel case, such as dkv_replication_is_writer, are other words to the search. */
const DOCUMENTED = [
  "cluster-writer-timeout",
  "--keep-writers",
  // A value of cluster_writes in INFO.
  "not-writer",
  // The role in the JSON of the tools, and in a label of the metrics.
  '.role == "writer"',
  'role=\\"writer\\"',
];
/** A role, a key or the name of a backup's folder, unless the code around it prints it. */
const VALUE = /^writers?$/;

function saysWriter(text: string): boolean {
  const rest = DOCUMENTED.reduce((left, name) => left.replaceAll(name, ""), text);
  return /\bwriters?\b/i.test(rest);
}

function writerTextsIn(file: string, source: string): string[] {
  const texts: string[] = [];
  const addPrinted = (node: Node): void => {
    if (node.type === "ConditionalExpression") [node.consequent, node.alternate].map(addPrinted);
    else if (node.type === "JSXExpressionContainer") addPrinted(node.expression);
    else if (node.type === "Literal" && VALUE.test(`${node.value}`)) texts.push(`${node.value}`);
  };
  new Visitor({
    Literal({ value }) {
      if (typeof value === "string" && !VALUE.test(value) && !/^\.\.?\//.test(value))
        texts.push(value);
    },
    TemplateLiteral({ quasis, expressions }) {
      texts.push(...quasis.map(({ value }) => value.cooked ?? value.raw));
      expressions.map(addPrinted);
    },
    JSXText: ({ value }) => void texts.push(value),
    JSXElement: ({ children }) => void children.map(addPrinted),
    CallExpression({ callee, arguments: given }) {
      if (/\bstyle\.\w+$/.test(source.slice(callee.start, callee.end))) given.map(addPrinted);
    },
  }).visit(parseSync(file, source).program);
  return texts.filter(saysWriter);
}

function findIn(pattern: string, find: (file: string, source: string) => string[]): string[] {
  const files = [...new Bun.Glob(pattern).scanSync(ROOT)];
  expect(files).not.toEqual([]);
  return files.flatMap((file) => {
    const source = readFileSync(join(ROOT, file), "utf8");
    return /writer/i.test(source) ? find(file, source).map((text) => `${file}: ${text}`) : [];
  });
}

test.each(["src", "scripts", "clients"])("no text in %s says writer", (folder) => {
  expect(findIn(`${folder}/**/*.{ts,tsx,mjs,cjs}`, writerTextsIn)).toEqual([]);
});

test.each(["deploy/**/*", "src/**/*.{txt,html}"])("no line of %s says writer", (pattern) => {
  expect(findIn(pattern, (_, source) => source.split("\n").filter(saysWriter))).toEqual([]);
});

test.each([
  ['fail("ask the writer")', 1],
  ['const heads = ["SET", "WRITER"]', 1],
  ["say(`two\\nwriters`)", 1],
  ['style.strong("writer")', 1],
  ['<p>The writer is {isOwn ? "writer" : "replica"}</p>', 2],
  ['fail("raise cluster-writer-timeout at the writer")', 1],
  ['import "./writer.ts"; get("cluster-writer-timeout"); role === "writer"; // the writer', 0],
])("writerTextsIn finds in %s %i texts", (source, count) => {
  expect(writerTextsIn("a.tsx", source)).toHaveLength(count);
});
