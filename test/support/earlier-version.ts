/** Makes a process act as dkv 0.11.0, when it is preloaded: it announces that version, takes any peer, and writes format 10. */
import { readFileSync } from "node:fs";
import packageJson from "../../package.json" with { type: "json" };

packageJson.version = "0.11.0";

function rewrite(filter: RegExp, constant: RegExp, value: string): void {
  Bun.plugin({
    name: constant.source,
    setup: (build) =>
      build.onLoad({ filter }, ({ path }) => {
        const text = readFileSync(path, "utf8");
        if (!constant.test(text)) throw new Error(`${path} lacks ${constant.source}`);
        return { contents: text.replace(constant, `$1${value};`), loader: "ts" };
      }),
  });
}

rewrite(/src\/base\/oldest-peer\.ts$/, /(const OLDEST_PEER = ).*/, '"0.1.0"');
rewrite(/src\/base\/record\/formats\.ts$/, /(const WRITTEN_FORMAT = ).*/, "10");
