import { expect, test } from "bun:test";
import {
  AofError,
  findRedisFiles,
  openRedisFiles,
  parseManifest,
  USUAL_NAMES,
} from "../../../src/rdb/redis-files.ts";
import { seededRandom } from "../../support/crash-states.ts";
import { TracedFileSystem } from "../../support/traced-file-system.ts";

const parse = (text: string) => parseManifest(Buffer.from(text, "latin1"), "m");
const MANIFEST = `# a comment
file a.3.incr.aof seq 3 type i startoffset 195 endoffset 216
file a.1.incr.aof seq 1 type h
type b seq 2 file "a b\\xc3\\xa9.rdb"
file a.4.incr.aof seq 4 type i
`;

test("a manifest gives its base, then its incremental files", () => {
  expect(parse(MANIFEST)).toEqual(["a bé.rdb", "a.3.incr.aof", "a.4.incr.aof"]);
});

test.each([
  ["", "names no file"],
  ["file a seq 1 type i", "ends in the middle of a line"],
  ["file a seq 1 type i\n\n", "is damaged in line 2"],
  ["file ../a seq 1 type i\n", "is damaged in line 1"],
  ["file a seq 1 type x\n", "is damaged in line 1"],
  ['file "a seq 1 type i\n', "is damaged in line 1"],
  ["file a seq 2 type i\nfile b seq 1 type i\n", "is out of order in line 2"],
  ["file a seq 1 type b\nfile b seq 2 type b\n", "names two base files"],
  ["file a seq 1 type i\nfile a seq 2 type i\n", "names a file twice"],
])("the manifest %j is refused", (text, problem) => {
  expect(() => parse(text)).toThrow(problem);
});

test("a changed manifest gives names within its directory, or AofError", () => {
  const random = seededRandom(1);
  for (let round = 0; round < 2000; round++) {
    const bytes = Buffer.from(MANIFEST, "latin1");
    for (let count = 0; count <= round % 3; count++)
      bytes[Math.floor(random() * bytes.length)] = random() * (round % 2 === 0 ? 128 : 256);
    let names: string[] = [];
    try {
      names = parseManifest(bytes, "m");
    } catch (error) {
      if (!(error instanceof AofError)) throw error;
    }
    expect(names.join("")).not.toContain("/");
  }
});

function pathsIn(files: Record<string, string>): string[][] {
  const image = Object.entries(files).map(([name, text]) => [`/d/${name}`, Buffer.from(text)]);
  const fileSystem = new TracedFileSystem(new Map(image as [string, Buffer][]), () => undefined);
  return findRedisFiles(fileSystem, "/d", USUAL_NAMES).map((found) =>
    openRedisFiles(fileSystem, found).map(({ file }) => file.path),
  );
}

test("an old AOF counts until Redis 7 has moved it into its directory", () => {
  const manifest = {
    "appendonlydir/appendonly.aof.manifest": "file appendonly.aof seq 1 type b\n",
  };
  expect(pathsIn({ ...manifest, "dump.rdb": "", "appendonly.aof": "" })).toEqual([
    ["/d/dump.rdb"],
    ["/d/appendonly.aof"],
  ]);
  expect(
    pathsIn({ ...manifest, "appendonlydir/appendonly.aof": "", "appendonly.aof": "" }),
  ).toEqual([["/d/appendonlydir/appendonly.aof"]]);
  expect(() => pathsIn(manifest)).toThrow("is in the manifest, but is missing");
  expect(() => pathsIn({ "appendonlydir/own.manifest": "" })).toThrow("set appendfilename to own");
});

test("a manifest that has lost whole lines is refused, unless their files are empty", () => {
  const cut = (later: string) => ({
    "appendonlydir/appendonly.aof.manifest": "file appendonly.aof.2.incr.aof seq 2 type i\n",
    "appendonlydir/appendonly.aof.1.incr.aof": "*",
    "appendonlydir/appendonly.aof.2.incr.aof": "*",
    "appendonlydir/appendonly.aof.12.incr.aof": later,
  });
  expect(() => pathsIn(cut("*"))).toThrow("lacks the later file appendonly.aof.12.incr.aof");
  expect(pathsIn(cut(""))).toEqual([["/d/appendonlydir/appendonly.aof.2.incr.aof"]]);
});
