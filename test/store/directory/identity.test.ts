import { expect, test } from "bun:test";
import { mkdtempSync, rmSync, unlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { DiskFileSystem } from "../../../src/base/disk/file-system.ts";
import { CorruptionError } from "../../../src/base/errors.ts";
import { LaterFormatError, openIdentity } from "../../../src/store/directory/identity.ts";

test("openIdentity keeps what it wrote, and refuses a directory with data that has lost it", () => {
  const directory = mkdtempSync(`${tmpdir()}/dkv-identity-`);
  const fileSystem = new DiskFileSystem();
  try {
    const random = new Uint8Array(24).map((_, index) => index + 1);
    const identity = openIdentity(fileSystem, directory, random);
    expect(openIdentity(fileSystem, directory, new Uint8Array(24))).toEqual(identity);
    fileSystem.makeDirectory(`${directory}/tables`);
    fileSystem.open(`${directory}/tables/CURRENT`, "create").close();
    unlinkSync(`${directory}/IDENTITY`);
    expect(() => openIdentity(fileSystem, directory, random)).toThrow(CorruptionError);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test("openIdentity tells a later format from damage", () => {
  const directory = mkdtempSync(`${tmpdir()}/dkv-identity-`);
  const openWith = (text: string) => () => {
    writeFileSync(`${directory}/IDENTITY`, text);
    openIdentity(new DiskFileSystem(), directory, new Uint8Array(24));
  };
  try {
    expect(openWith('{"format":99,"more":1}')).toThrow(LaterFormatError);
    expect(openWith('{"format":99}')).toThrow("format 99 is of a newer version of dkv");
    expect(openWith('{"format":1}')).toThrow("identity cannot be read");
    expect(openWith('{"format":99')).toThrow("identity cannot be read");
  } finally {
    rmSync(directory, { recursive: true });
  }
});
