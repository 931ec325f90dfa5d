/** A playground in a process of its own, and what it prints at its start. */
import { DKV } from "./dkv-program.ts";
import { FollowedProcess } from "./followed-process.ts";
import { freePorts } from "./ports.ts";

export const PLAYGROUND_READY = "Ctrl-C ends all.\n";

export class PlaygroundProcess extends FollowedProcess {
  constructor(args: readonly string[]) {
    super([...DKV, "playground", ...args]);
  }

  /** Writer and replicas of the first slots, as printed at the start. */
  get firstSet(): string[] {
    return /slots 0-511 +primary (\d+) +replicas (\d+) (\d+)/.exec(this.output)!.slice(1);
  }

  /** Starts one on free ports. `nodeCount` is the number of nodes that `args` ask for. */
  static async start(nodeCount: number, ...args: string[]): Promise<PlaygroundProcess> {
    const port = freePorts(nodeCount + 1);
    const ports = ["--port", `${port}`, "--http-port", `${port + nodeCount}`];
    const playground = new PlaygroundProcess([...ports, ...args]);
    try {
      await playground.says(PLAYGROUND_READY);
    } catch (error) {
      await playground.end("SIGKILL");
      throw error;
    }
    return playground;
  }

  /** The ports of the writers, as printed at the start. */
  get writers(): number[] {
    return [...this.output.matchAll(/ primary (\d+) +replicas/g)].map(([, port]) => Number(port));
  }

  get page(): URL {
    return new URL(/http:\S+/.exec(this.output)![0]);
  }

  get directory(): string {
    return /Files and logs are in ([^\s,]+)/.exec(this.output)![1]!;
  }
}
