import { expect, test } from "bun:test";
import {
  readUsersFile,
  UsersFileError,
  writeUsersFile,
} from "../../src/store/directory/users-file.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";

const STORED = { clusterId: "", lines: new Map([['a\xff"', "on #00 ~\x01* +get"]]) };

function withFile(): MemoryFileSystem {
  const fileSystem = new MemoryFileSystem();
  expect(readUsersFile(fileSystem, "/data")).toBeUndefined();
  writeUsersFile(fileSystem, "/data", STORED);
  return fileSystem;
}

test("USERS keeps names and rules of any bytes", () => {
  expect(readUsersFile(withFile(), "/data")).toEqual(STORED);
});

test("USERS is refused with any byte changed, and at any shorter length", () => {
  const fileSystem = withFile();
  const file = fileSystem.open("/data/USERS", "read-write");
  const bytes = Buffer.alloc(file.size());
  file.read(bytes, 0);
  for (let at = bytes.length - 2; at >= 0; at--) {
    file.write(Buffer.of(bytes[at]! ^ 1), at);
    expect(() => readUsersFile(fileSystem, "/data")).toThrow(UsersFileError);
    file.write(bytes, 0);
    file.truncate(at);
    expect(() => readUsersFile(fileSystem, "/data")).toThrow(UsersFileError);
    file.write(bytes, 0);
  }
});
