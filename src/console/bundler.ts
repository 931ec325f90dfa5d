/**
 * A program that bundles src/console/page and prints the files of the page as JSON, by name. A server runs it when its page is
 * first opened, so the bundler's threads and memory end with this process. scripts/build.mjs runs it for dist/dkv.
 */
import { fileURLToPath } from "node:url";
import { readProgramFile } from "../base/disk/program-file.ts";

const LIBRARIES = ["preact", "uplot"];

const pathOf = (address: string): string => fileURLToPath(new URL(address, import.meta.url));
const textOf = (address: string): string => readProgramFile(pathOf(address)).toString();

function licenceOf(library: string): string {
  const folder = new URL(".", import.meta.resolve(`${library}/package.json`));
  return `/*! ${library}\n\n${textOf(`${folder}LICENSE`)}*/\n`;
}

const { outputs } = await Bun.build({
  entrypoints: [pathOf("./page/main.tsx")],
  target: "browser",
  minify: true,
  // Bun reads no tsconfig.json below node_modules.
  jsx: { runtime: "automatic", importSource: "preact", development: false },
});
const files: Record<string, string> = {
  "index.html": textOf("./page/index.html"),
  "icon.svg": textOf("./page/icon.svg"),
};
const licences = LIBRARIES.map(licenceOf).join("");
for (const output of outputs)
  files[output.path.replace("./", "")] = `${await output.text()}${licences}`;
process.stdout.write(JSON.stringify(files));
