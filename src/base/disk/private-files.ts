/** Small files for this user alone, such as an operator's secrets. Each change is durable. Failures are the system's own errors. */
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";

/** Follows links. Returns undefined if nothing is there. */
export const statsOf = (path: string) => fs.statSync(path, { throwIfNoEntry: false });

export const listSorted = (directory: string) => fs.readdirSync(directory).sort();

export const readPrivateFile = (path: string): Buffer => fs.readFileSync(path);

function sync(path: string): void {
  const descriptor = fs.openSync(path, "r");
  try {
    fs.fsyncSync(descriptor);
  } finally {
    fs.closeSync(descriptor);
  }
}

/** It is atomic, and makes the missing directories. */
export function replacePrivateFile(path: string, content: string | Buffer): void {
  const made = fs.mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  if (made !== undefined) sync(dirname(made));
  const draft = join(dirname(path), `.${basename(path)}.draft`);
  fs.writeFileSync(draft, content, { mode: 0o600 });
  sync(draft);
  fs.renameSync(draft, path);
  sync(dirname(path));
}

/** The file may be missing. Its directory goes too, if that is then empty. */
export function removePrivateFile(path: string): void {
  const directory = dirname(path);
  if (!fs.existsSync(directory)) return;
  fs.rmSync(path, { force: true });
  const isEmpty = fs.readdirSync(directory).length === 0;
  if (isEmpty) fs.rmdirSync(directory);
  sync(isEmpty ? dirname(directory) : directory);
}
