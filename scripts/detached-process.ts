/**
 * A node or the ZooKeeper server of `npm run cluster`. It has a process group of its own, so that Ctrl-C reaches the script alone,
 * which then ends its processes in order.
 */
import { appendFileSync, existsSync, renameSync } from "node:fs";
import { LocalProcess } from "./start/local-process.ts";

export class DetachedProcess extends LocalProcess {
  readonly name: string;
  readonly command: readonly string[];
  /** Called with each line of its standard output. */
  onLine: ((line: string) => void) | undefined;

  constructor(name: string, command: readonly string[], logFile: string) {
    super(logFile);
    this.name = name;
    this.command = command;
    // The last run's log may say why that run ended.
    if (existsSync(logFile)) renameSync(logFile, `${logFile}.old`);
    const { stdout } = this.spawn(command, { stdout: "pipe", detached: true });
    void this.#follow(stdout as ReadableStream<Uint8Array>);
  }

  async #follow(stream: ReadableStream<Uint8Array>): Promise<void> {
    const decoder = new TextDecoder();
    let rest = "";
    for await (const chunk of stream) {
      appendFileSync(this.logFile, chunk);
      const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
      rest = lines.pop()!;
      for (const line of lines) this.onLine?.(line);
    }
  }
}
