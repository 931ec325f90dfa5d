/** The entry of the compiled program (dkv-program.ts), which can load no code from the disk. */
import { PRELOADS } from "./preloads.ts";

const preload = process.env["DKV_TEST_PRELOAD"];
if (preload !== undefined) await PRELOADS[preload]!();
await import("../../src/main.ts");
