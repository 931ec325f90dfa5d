/** Makes the target's libraries of functions equal to the source's. It deletes only libraries that it has loaded or adopted. */
import { librariesOf } from "../../remote/libraries.ts";
import { PASSING } from "../../remote/node-link.ts";
import type { RemoteKeyspace } from "../../remote/remote-keyspace.ts";
import type { ImportRequest } from "../import-request.ts";
import type { CommandSink } from "../rdb-copy.ts";
import { bytesOfText } from "./large-values.ts";

export class LibraryCopier {
  readonly #request: ImportRequest;
  readonly #sink: CommandSink;
  /** Code by name. */
  #loaded = new Map<string, string>();
  readonly #reported = new Set<string>();

  constructor(request: ImportRequest, sink: CommandSink) {
    this.#request = request;
    this.#sink = sink;
  }

  /** Takes the target's libraries for copies, which an earlier run may have loaded. */
  async adopt(target: RemoteKeyspace): Promise<void> {
    const node = target.nodes[0]!;
    const libraries = await librariesOf(node);
    if (libraries instanceof Error) throw node.failure(["FUNCTION LIST"], libraries);
    this.#loaded = libraries;
  }

  async copy(source: RemoteKeyspace): Promise<void> {
    const wanted = new Map<string, string>();
    for (const node of source.nodes) {
      const libraries = await librariesOf(node);
      if (libraries instanceof Error) {
        const failure = node.failure(["FUNCTION LIST"], libraries);
        if (PASSING.test(libraries.message)) throw failure;
        return this.#leaveOut(`the libraries cannot be read: ${failure.message}`);
      }
      for (const [name, code] of libraries)
        if (/^#!lua\s/i.test(code)) wanted.set(name, code);
        else this.#leaveOut(`the library ${name} is not in Lua`);
    }
    // A function may have passed from one library to another, so all deletions come first.
    for (const [name, code] of this.#loaded)
      if (wanted.get(name) !== code) this.#sink.write(0, ["FUNCTION", "DELETE", name]);
    for (const [name, code] of wanted)
      if (this.#loaded.get(name) !== code)
        this.#sink.write(0, ["FUNCTION", "LOAD", "REPLACE", bytesOfText(code)]);
    this.#loaded = wanted;
    this.#request.counts.libraries = wanted.size;
  }

  #leaveOut(reason: string): void {
    if (!this.#reported.has(reason)) this.#request.obstacles.meet({ kind: "libraries", reason });
    this.#reported.add(reason);
  }
}
