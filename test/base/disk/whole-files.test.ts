import { expect, test } from "bun:test";
import { replaceSmallFile } from "../../../src/base/disk/whole-files.ts";
import { TracedFileSystem } from "../../support/traced-file-system.ts";

test("replaceSmallFile syncs the content before the rename, and the directory after it", () => {
  const files = new TracedFileSystem(new Map(), () => undefined);
  replaceSmallFile(files, "/data/USERS", "text");
  expect(files.trace.map(({ change }) => change)).toMatchObject([
    { kind: "create", path: "/data/USERS.new" },
    { kind: "write" },
    { kind: "sync" },
    { kind: "rename", to: "/data/USERS" },
    { kind: "sync-directory", path: "/data" },
  ]);
});
