/** The thread of a PacedGenerator. */

import type { GeneratorAnswer, GeneratorOrder } from "./generator.ts";
import { PacedLoad } from "./paced-load.ts";

declare const self: Worker;

const answer = (message: GeneratorAnswer) => self.postMessage(message);
let load: PacedLoad;

self.onmessage = ({ data: order }: MessageEvent<GeneratorOrder>) => {
  try {
    if (order.type === "prepare") {
      load = new PacedLoad(order.spec);
      // Otherwise the garbage of the encoding is collected during the measurement.
      Bun.gc(true);
      answer({ type: "prepared" });
    } else {
      const report = load.run(order.port, order.stop, () => answer({ type: "started" }));
      answer({ type: "report", report });
    }
  } catch (error) {
    answer({ type: "failed", message: (error as Error).message });
  }
};
