import { expect, test } from "bun:test";
import { OpenFiles, TableFile } from "../../../src/lsm/table/open-files.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";

const FILES = 10;
const FILES_MAX = 3;

function openFiles(): { fileSystem: MemoryFileSystem; files: TableFile[] } {
  const fileSystem = new MemoryFileSystem();
  const open = new OpenFiles(fileSystem, FILES_MAX);
  const files = Array.from({ length: FILES }, (_, i) => {
    const file = fileSystem.open(`/${i}`, "create");
    file.write(Uint8Array.of(i), 0);
    file.close();
    return new TableFile(open, `/${i}`);
  });
  return { fileSystem, files };
}

const read = (file: TableFile): number => {
  const bytes = new Uint8Array(1);
  file.read(bytes, 0);
  return bytes[0]!;
};

test("a file is closed when others are read, unless it is read again and again", () => {
  const { fileSystem, files } = openFiles();
  const opened: string[] = [];
  const open = fileSystem.open.bind(fileSystem);
  fileSystem.open = (path, mode) => {
    opened.push(path);
    return open(path, mode);
  };
  for (let index = 1; index < FILES; index++) {
    expect(read(files[index]!)).toBe(index);
    expect(read(files[0]!)).toBe(0);
  }
  expect(opened.filter((path) => path === "/0").length).toBeLessThanOrEqual(2);
  expect(fileSystem.openFiles).toBe(FILES_MAX);
  for (const file of files) file.close();
  expect(fileSystem.openFiles).toBe(0);
});

test("asynchronous reads of more files wait for each other", async () => {
  const { fileSystem, files } = openFiles();
  let most = 0;
  const reads = files.map(async (file) => {
    const bytes = new Uint8Array(1);
    await file.readAsync(bytes, 0);
    most = Math.max(most, fileSystem.openFiles);
    return bytes[0]!;
  });
  expect(await Promise.all(reads)).toEqual(files.map((_, index) => index));
  expect(most).toBeLessThanOrEqual(FILES_MAX + 1);
  for (const file of files) file.close();
  expect(fileSystem.openFiles).toBe(0);
});

test("a read that cannot open its file passes its turn to those that wait", async () => {
  const { fileSystem, files } = openFiles();
  fileSystem.openDirect = () => {
    throw new Error("no direct reads here");
  };
  const refused = [...files, ...files].map((file) => file.asDirect());
  let endedCount = 0;
  const count = () => endedCount++;
  for (const file of [...files.slice(0, FILES_MAX), ...refused, files.at(-1)!])
    file.readAsync(new Uint8Array(1), 0).then(count, count);
  for (let turn = 0; turn < 100; turn++) await new Promise(setImmediate);
  expect(endedCount).toBe(FILES_MAX + refused.length + 1);
});
