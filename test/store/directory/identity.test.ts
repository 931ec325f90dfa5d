import { expect, test } from "bun:test";
import { mkdtempSync, rmSync, unlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { DiskFileSystem } from "../../../src/base/disk/file-system.ts";
import { CorruptionError, DiskFullError } from "../../../src/base/errors.ts";
import {
  KeptIdentity,
  LaterFormatError,
  openIdentity,
  readIdentity,
} from "../../../src/store/directory/identity.ts";
import { CrashStates, seededRandom } from "../../support/crash-states.ts";
import { TracedFileSystem } from "../../support/traced-file-system.ts";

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

test.each([9, 11])(
  "a full disk takes the raise of format %d, and a crash leaves one of both formats",
  (format) => {
    const identity = { format, directoryId: "a".repeat(32), hashSeed: [1, 2] as [number, number] };
    const text = Buffer.from(`${JSON.stringify(identity)}\n`);
    const fileSystem = new TracedFileSystem(new Map([["/data/IDENTITY", text]]), () => undefined);
    fileSystem.beforeWrite = (path, growth) => {
      if (growth > 0) throw new DiskFullError("cannot write: no space left", { path });
    };
    const kept = new KeptIdentity(fileSystem, "/data", identity);
    kept.raiseFormat(12);
    expect([kept.repair(), fileSystem.list("/data")]).toEqual([false, ["IDENTITY"]]);

    const raised = { ...identity, format: 12 };
    const disk = new CrashStates(fileSystem);
    const readAll = () =>
      [...disk.states(seededRandom(1))].map(({ image }) =>
        readIdentity(new TracedFileSystem(image, () => undefined), "/data"),
      );
    for (const { change } of fileSystem.trace) {
      for (const each of readAll()) expect([identity, raised]).toContainEqual(each);
      disk.add(change);
    }
    expect(readAll()).toEqual([raised]);
  },
);
