/**
 * Checks the imports of `src` against the layers of ARCHITECTURE.md. Part of `npm run check`. Imports of types count, too.
 * It also refuses circles of files or top folders, crowded folders, and permissions that no import uses.
 */
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path/posix";

/** The files that each file imports. All paths are below `src`. */
export type Imports = ReadonlyMap<string, readonly string[]>;

export interface Layout {
  /** The layers that each layer may import. A file belongs to the layer with the longest matching path. */
  readonly mayImport: Readonly<Record<string, string>>;
  /** The folders of a layer from the lowest row to the highest. Folders of one row do not import each other. */
  readonly folderOrder: Readonly<Record<string, readonly string[]>>;
}

const FILES_MAX = 24;
/** Puts the program together, and may import every layer. */
const TOP = "app";
/** The files at the top of an ordered layer that its folders may import. */
const SHARED_FILES = ["tuning.ts", "store-options.ts", "store-parts.ts"];

const LAYOUT: Layout = {
  mayImport: {
    base: "",
    resp: "base",
    config: "base",
    health: "base",
    rdb: "base resp",
    wal: "base",
    lsm: "base",
    store: "base lsm wal",
    search: "base lsm resp store",
    cluster: "base store wal",
    backup: "base lsm search store wal",
    "execution/lua": "base resp",
    execution: "base cluster config execution/lua resp store",
    routing: "base cluster config execution resp search store",
    commands: "base cluster execution execution/lua rdb resp search store",
    server: "base cluster commands config execution resp routing store",
    "server/sentinel": "base cluster commands config execution resp routing server",
    http: "base cluster commands config execution health resp server",
    console: "base cluster commands execution health http resp routing server",
    "console/page": "base console health",
    "migration/psync": "base rdb resp",
    "migration/files": "base config rdb store",
    "migration/load":
      "base commands config execution migration/files migration/psync rdb resp search server store",
    "migration/export": "base cluster commands execution lsm migration/files rdb resp search store",
    tools: "base config health migration/psync rdb resp",
  },
  folderOrder: {
    lsm: ["keys", "manifest memtable", "table", "versions", "worker", "compaction"],
    store: [
      "units",
      "log",
      "records",
      "types/collections types/strings",
      "jobs types/trees",
      "types/bloom types/json types/series types/streams types/vector-sets",
      "types/sketches",
      "keyspace",
      "slots directory",
      "upkeep",
      "check",
      "repair",
    ],
    search: [
      "shared",
      "text vectors",
      "expressions vector-sets",
      "index",
      "caches",
      "query",
      "labels plans",
      "aggregate",
    ],
    commands: [
      "shared",
      "access admin bloom cluster collections connection dump feed json keys pubsub scripts search series sketches streams strings transactions vector-sets",
    ],
  },
};

function wordsOf(text: string): string[] {
  return text.split(" ").filter(Boolean);
}

/** Returns the longest of `folders` that contains the file. */
function folderOf(file: string, folders: readonly string[]): string | undefined {
  const around = folders.filter((folder) => file.startsWith(`${folder}/`));
  return around.sort((a, b) => b.length - a.length)[0];
}

function layerProblems(imports: Imports, { mayImport }: Layout): string[] {
  const layers = [...Object.keys(mayImport), TOP];
  const layerOf = (file: string) => (file.includes("/") ? folderOf(file, layers) : TOP);
  const permissions = Object.entries(mayImport).flatMap(([layer, lower]) =>
    wordsOf(lower).map((each) => `${layer} may import ${each}`),
  );
  const unused = new Set(permissions);
  const problems: string[] = [];
  for (const [file, targets] of imports) {
    const layer = layerOf(file);
    if (layer === undefined) problems.push(`${file} is in no layer`);
    if (layer === undefined || layer === TOP) continue;
    for (const target of targets.filter((each) => layerOf(each) !== layer)) {
      const permission = `${layer} may import ${layerOf(target)}`;
      unused.delete(permission);
      if (!permissions.includes(permission))
        problems.push(`${file} imports ${target}, which is not below ${layer}`);
    }
  }
  return [...problems, ...[...unused].map((permission) => `${permission}, but does not`)];
}

function orderProblems(imports: Imports, layer: string, rows: readonly string[]): string[] {
  const rowByFolder = new Map<string, number>(
    rows.flatMap((row, at) => wordsOf(row).map((folder) => [`${layer}/${folder}`, at] as const)),
  );
  const folders = [...rowByFolder.keys()];
  const problems: string[] = [];
  for (const [file, targets] of imports) {
    if (!file.startsWith(`${layer}/`) || dirname(file) === layer) continue;
    const from = folderOf(file, folders);
    if (from === undefined) {
      problems.push(`${file} is in no row of ${layer}`);
      continue;
    }
    for (const target of targets.filter((each) => each.startsWith(`${layer}/`))) {
      const to = folderOf(target, folders);
      const isAllowed =
        to === undefined
          ? SHARED_FILES.includes(target.slice(layer.length + 1))
          : to === from || rowByFolder.get(to)! < rowByFolder.get(from)!;
      if (!isAllowed) problems.push(`${file} imports ${target}, which is not below ${from}`);
    }
  }
  return problems;
}

function circles(imports: Imports): string[] {
  const problems: string[] = [];
  const done = new Set<string>();
  const visit = (file: string, path: readonly string[]): void => {
    if (path.includes(file))
      problems.push(`circle: ${[...path.slice(path.indexOf(file)), file].join(" -> ")}`);
    else if (!done.has(file)) {
      for (const target of imports.get(file) ?? []) visit(target, [...path, file]);
      done.add(file);
    }
  };
  for (const file of imports.keys()) visit(file, []);
  return problems;
}

/** Returns the other top folders that each top folder may import, through any of its layers. */
function topFolderImports({ mayImport }: Layout): Imports {
  const topOf = (layer: string) => layer.split("/")[0]!;
  const imports = new Map<string, string[]>();
  for (const [top, layers] of Map.groupBy(Object.keys(mayImport), topOf)) {
    const targets = new Set(layers.flatMap((layer) => wordsOf(mayImport[layer]!)).map(topOf));
    targets.delete(top);
    imports.set(top, [...targets]);
  }
  return imports;
}

function crowdedFolders(imports: Imports): string[] {
  return [...Map.groupBy(imports.keys(), dirname)]
    .filter(([, files]) => files.length > FILES_MAX)
    .map(([folder, files]) => `${folder} has ${files.length} files, more than ${FILES_MAX}`);
}

/** Returns a line for each breach of the layout. */
export function layoutProblems(imports: Imports, layout: Layout): string[] {
  return [
    ...layerProblems(imports, layout),
    ...Object.entries(layout.folderOrder).flatMap(([layer, rows]) =>
      orderProblems(imports, layer, rows),
    ),
    ...circles(imports),
    ...circles(topFolderImports(layout)),
    ...crowdedFolders(imports),
  ];
}

export function readImports(source: string): Imports {
  const files = [...new Bun.Glob("**/*.{ts,tsx}").scanSync(source)].sort();
  const importsOf = (file: string) => {
    const text = readFileSync(join(source, file), "utf8");
    const found = text.matchAll(/(?:\bfrom |\bimport\(\s*|^import )"(\.[^"]+\.tsx?)"/gm);
    return [...new Set([...found].map(([, target]) => join(dirname(file), target!)))];
  };
  return new Map(files.map((file) => [file, importsOf(file)]));
}

if (import.meta.main) {
  const problems = layoutProblems(readImports(join(import.meta.dirname, "..", "src")), LAYOUT);
  for (const problem of problems) console.error(problem);
  if (problems.length > 0) {
    console.error("Move the code, or change the tables in scripts/layers.ts and ARCHITECTURE.md.");
    process.exitCode = 1;
  }
}
