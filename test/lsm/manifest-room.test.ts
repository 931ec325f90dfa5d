/** A long manifest on a disk that has no room for the next one. */
import { expect, spyOn, test } from "bun:test";
import { DiskFullError } from "../../src/base/errors.ts";
import { Manifest, readManifest } from "../../src/lsm/manifest/manifest.ts";
import { EMPTY_STATE } from "../../src/lsm/manifest/version-edit.ts";
import { TracedFileSystem } from "../support/traced-file-system.ts";

test("Manifest keeps its file until there is room for a new one", async () => {
  const fileSystem = new TracedFileSystem(new Map(), () => undefined);
  const manifest = Manifest.create(fileSystem, "/data", { id: 1, state: EMPTY_STATE, bytesMax: 0 });
  const append = (nextTableId: number) =>
    manifest.append({ added: [], removed: [], nextTableId }, { ...EMPTY_STATE, nextTableId });
  const full = spyOn(fileSystem, "open").mockImplementation((path) => {
    throw new DiskFullError("no inode", { path });
  });
  for (let id = 2; id <= 300; id++) await append(id);
  expect(full).toHaveBeenCalled();
  full.mockRestore();
  expect(readManifest(fileSystem, "/data")).toMatchObject({ id: 1, state: { nextTableId: 300 } });
  await append(301);
  expect(readManifest(fileSystem, "/data")).toMatchObject({ id: 2, state: { nextTableId: 301 } });
});
