/** Small Debian packages with the files of dkv's. */
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { NODE_TEMPLATE, PROGRAM, SERVICES } from "../../../src/tools/apply/folder/services.ts";

function tarOf(directory: string, files: Record<string, string>): Buffer {
  for (const [name, content] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(directory, name)), { recursive: true });
    fs.writeFileSync(join(directory, name), content, { mode: 0o755 });
  }
  const { stdout } = Bun.spawnSync(["tar", "-czf", "-", "-C", directory, "."]);
  fs.rmSync(directory, { recursive: true });
  return stdout;
}

function arMember(name: string, content: Buffer): Buffer[] {
  const head = `${name.padEnd(16)}${"0".padEnd(12)}0     0     100644  ${`${content.length}`.padEnd(10)}\`\n`;
  return [Buffer.from(head), content, Buffer.from(content.length % 2 === 1 ? "\n" : "")];
}

/** Returns `path`. Only the program differs between versions, unless `files` has others. */
export function writePackage(
  path: string,
  version: string,
  files: Record<string, string> = {},
): string {
  const programs = SERVICES.flatMap(({ programFiles }) => programFiles).map((name) => [name, name]);
  const control = `Package: dkv\nVersion: ${version}\nArchitecture: amd64\n`;
  const data = {
    ...Object.fromEntries(programs),
    [NODE_TEMPLATE]: "unit",
    [PROGRAM]: version,
    ...files,
  };
  const members = [
    arMember("debian-binary", Buffer.from("2.0\n")),
    arMember("control.tar.gz", tarOf(`${path}.tree`, { control })),
    arMember("data.tar.gz", tarOf(`${path}.tree`, data)),
  ];
  fs.writeFileSync(path, Buffer.concat([Buffer.from("!<arch>\n"), ...members.flat()]));
  return path;
}
