/** One command's change of the libraries: it is checked step by step, then sent to the other replica sets, then written. */

import { CommandError, Refusal } from "../../base/reply-errors.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { FunctionDescription } from "../../execution/lua/script.ts";
import {
  ALL_LIBRARIES,
  encodeVersions,
  type LibraryVersion,
  newestVersions,
} from "../../execution/scripts/function-libraries.ts";
import { nameOfLibrary } from "./shebang.ts";

type LibraryContext = Pick<CommandContext, "server" | "store">;

export class LibraryChange {
  readonly #context: LibraryContext;
  /** Cluster clients send a change to each replica set, so a set may get what it has already from another. That is no error. */
  readonly #acceptsRepeats: boolean;
  /** The libraries as the change leaves them, and the library of each function, by its name in lower case. */
  readonly #libraries = new Map<string, LibraryVersion>();
  readonly #owners = new Map<string, string>();
  #stamp: number;

  constructor(context: LibraryContext, known: readonly LibraryVersion[]) {
    this.#context = context;
    this.#acceptsRepeats = hasOtherSets(context);
    this.#stamp = known.reduce(
      (highest, { stamp }) => Math.max(highest, stamp),
      context.store.nowMs,
    );
    for (const version of known) this.#set(version);
  }

  get versions(): LibraryVersion[] {
    return [...this.#libraries.values()];
  }

  /** `exists` makes the error for a library that is there already. Without it the library is replaced. */
  load(source: Buffer, exists: ((name: string) => string) | undefined): void {
    const name = nameOfLibrary(source);
    const code = source.toString("latin1");
    const former = this.#libraries.get(name)?.code ?? null;
    if (former !== null && exists !== undefined && !(this.#acceptsRepeats && former === code))
      throw new CommandError(exists(name));
    const engine = this.#context.server.scripts.engines.current;
    const functions = engine.compile(source, true);
    engine.forget(source);
    if (typeof functions === "string") throw new CommandError(functions);
    if (functions.length === 0) throw new CommandError("ERR No functions registered");
    const taken = functions.find(
      (each) => (this.#owners.get(each.name.toLowerCase()) ?? name) !== name,
    );
    if (taken !== undefined) throw new CommandError(`ERR Function ${taken.name} already exists`);
    this.#add(name, code, functions);
  }

  delete(name: string): void {
    const code = name === ALL_LIBRARIES ? undefined : this.#libraries.get(name)?.code;
    if (code === undefined || (code === null && !this.#acceptsRepeats))
      throw new CommandError("ERR Library not found");
    this.#add(name, null, []);
  }

  flush(): void {
    this.#libraries.clear();
    this.#owners.clear();
    this.#add(ALL_LIBRARIES, null, []);
  }

  #add(name: string, code: string | null, functions: readonly FunctionDescription[]): void {
    this.#set({ name, stamp: ++this.#stamp, code, functions });
  }

  #set(version: LibraryVersion): void {
    for (const { name } of this.#libraries.get(version.name)?.functions ?? [])
      this.#owners.delete(name.toLowerCase());
    for (const { name } of version.functions) this.#owners.set(name.toLowerCase(), version.name);
    this.#libraries.set(version.name, version);
  }
}

function hasOtherSets({ server }: LibraryContext): boolean {
  return (server.cluster?.topology.value.sets.length ?? 1) > 1;
}

/** Writes those of the versions that are newer than the known ones. A server by itself need not remember deletions. */
export function mergeLibraries(
  { server, store }: LibraryContext,
  versions: readonly LibraryVersion[],
): void {
  const { functions } = server.scripts;
  const merged = newestVersions([...functions.read(store), ...versions]);
  functions.write(
    store,
    server.cluster === undefined ? merged.filter(({ code }) => code !== null) : merged,
  );
}

/** Runs `action`, and turns its CommandError into a Refusal. */
function refusing(action: () => void): void {
  try {
    action();
  } catch (error) {
    throw error instanceof CommandError ? new Refusal(error.reply) : error;
  }
}

/**
 * Once the change has left for other replica sets, they bring it back even if this node refuses it: the client then gets
 * UNKNOWN. A change within a transaction may yet be taken back, so the other sets get it afterwards.
 */
export function changeLibraries(
  context: CommandContext,
  make: (change: LibraryChange) => void,
): void {
  const { server, store, client } = context;
  const { functions } = server.scripts;
  const change = new LibraryChange(context, functions.read(store));
  const decide = () => {
    make(change);
    return change.versions;
  };
  if (!client.work.isInDoubt && (!hasOtherSets(context) || client.transaction !== undefined)) {
    mergeLibraries(context, decide());
    return;
  }
  const spread = async () => {
    refusing(() => encodeVersions(decide()));
    client.work.isInDoubt = true;
    await functions.peers!.send(change.versions);
    return change.versions;
  };
  const versions = store.prepare(spread, "functions");
  refusing(() => mergeLibraries(context, versions));
}
