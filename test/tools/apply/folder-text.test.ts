/** The encoding of the files in the folder of `cluster init`. */
import { afterAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readMachineFiles } from "../../../src/tools/apply/folder/folder-store.ts";

const directory = fs.mkdtempSync(join(tmpdir(), "dkv-folder-"));
const file = join(directory, "dkv.conf");
afterAll(() => fs.rmSync(directory, { recursive: true }));

test("readMachineFiles gives UTF-16 as UTF-8", () => {
  fs.writeFileSync(file, "\ufeffrequirepass hüsh€\r\n", "utf16le");
  expect(`${readMachineFiles(directory).get("dkv.conf")}`).toBe("requirepass hüsh€\n");
});

test("readMachineFiles refuses a value that is no text with file and line, but no comment", () => {
  fs.writeFileSync(file, "# für\nrequirepass hüsh\n", "latin1");
  expect(() => readMachineFiles(directory)).toThrow(`${file}:2: This line is not text`);
});
