/**
 * Loaded before dkv: holds moves of slots in one phase. The file `hold` beside the nodes' directories names the actions
 * that are left out, such as `source:flip`. The node prints `held source:flip` instead. Empty the file to end that: a node may be
 * about to read it.
 */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { DestinationMove } from "../../src/cluster/resharding/destination-move.ts";
import { SourceMove } from "../../src/cluster/resharding/source-move.ts";
import "./wide-moves.ts";

interface Machine {
  step(...words: never[]): readonly { readonly type: string }[];
}

const path = join(process.argv[process.argv.indexOf("--dir") + 1]!, "..", "hold");

function hold(side: string, prototype: Machine): void {
  const { step } = prototype;
  prototype.step = function (this: Machine, ...words) {
    const held = existsSync(path) ? readFileSync(path, "utf8").split(" ") : [];
    return step.apply(this, words).filter(({ type }) => {
      const isHeld = held.includes(`${side}:${type}`);
      if (isHeld) console.log(`held ${side}:${type}`);
      return !isHeld;
    });
  };
}

hold("source", SourceMove.prototype);
hold("destination", DestinationMove.prototype);
