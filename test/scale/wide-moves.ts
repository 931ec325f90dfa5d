/** Loaded before dkv: a move has up to 64 slots. A drain then takes about ten moves instead of a hundred. */
import { readFileSync } from "node:fs";

const DECLARATION = /const SLOTS_PER_MOVE = \d+;/;

Bun.plugin({
  name: "wide moves",
  setup(build) {
    build.onLoad({ filter: /resharding\/move-requests\.ts$/ }, ({ path }) => {
      const text = readFileSync(path, "utf8");
      if (!DECLARATION.test(text)) throw new Error(`${path} does not declare SLOTS_PER_MOVE`);
      return { contents: text.replace(DECLARATION, "const SLOTS_PER_MOVE = 64;"), loader: "ts" };
    });
  },
});
