/** One pass over the bytes of a source. It shows its progress, and gives the event loop turns, in which Ctrl-C can end it. */
import { bytesText } from "../../base/text/figures.ts";
import { ProgressLine } from "../terminal/progress-line.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import type { ImportRequest } from "./import-request.ts";

const TURN_MS = 50;
const CALLS_PER_LOOK = 16;

const interruption = () => new ToolError("interrupted", { exitCode: EXIT_FAILED });

/** Rejects at Ctrl-C even while `work` waits for a server. */
export function untilInterrupted<T>({ signal }: ImportRequest, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    signal.addEventListener("abort", () => reject(interruption()));
    work.then(resolve, reject);
  });
}

export class ImportPass {
  readonly #request: ImportRequest;
  readonly #line: ProgressLine;
  readonly #totalBytes: number;
  #doneBytes = 0;
  #turnEndMs = 0;
  #calls = 0;
  /** The bytes of the files before the one that is being read. */
  baseBytes = 0;
  detail = (): string => bytesText(this.#doneBytes);

  private constructor(request: ImportRequest, title: string, totalBytes: number) {
    this.#request = request;
    this.#line = new ProgressLine(request.environment, title);
    this.#totalBytes = totalBytes;
  }

  static async run<T>(
    request: ImportRequest,
    title: string,
    totalBytes: number,
    work: (pass: ImportPass) => Promise<T>,
  ): Promise<T> {
    const pass = new ImportPass(request, title, totalBytes);
    try {
      return await work(pass);
    } finally {
      pass.#line.clear();
    }
  }

  /** Whether turn() should be called now. Cheap enough for each element. */
  isDue(): boolean {
    if (this.#calls++ % CALLS_PER_LOOK !== 0) return false;
    return this.#request.environment.clock.monotonicMs() >= this.#turnEndMs;
  }

  /** `offset` is that in the current file. Throws ToolError if the import has been interrupted. */
  async turn(offset = 0): Promise<void> {
    const { environment, signal } = this.#request;
    // A value may be read again.
    this.#doneBytes = Math.max(this.#doneBytes, this.baseBytes + offset);
    this.#line.show(this.#doneBytes, this.#totalBytes, this.detail);
    await new Promise<void>((resolve) => environment.clock.immediate(resolve));
    if (signal.aborted) throw interruption();
    this.#turnEndMs = environment.clock.monotonicMs() + TURN_MS;
  }
}
