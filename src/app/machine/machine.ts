/** The machine that is checked: as it is installed, or as it would be with the files of a folder. */
import { dirname, join, resolve } from "node:path";
import type { Clock } from "../../base/clock.ts";
import type { LocalSystem } from "../../base/process/local-system.ts";
import { GATEWAY_FILE, PLACES, targetOf } from "../../tools/setup/machine-files.ts";

/** A path or a port that a line of the settings names. */
export interface Named {
  /** File and line. */
  readonly place: string;
  readonly setting: string;
}

export interface NamedFile extends Named {
  /** As the service sees it. */
  readonly path: string;
  readonly isSecret?: boolean;
}

export interface NamedPort extends Named {
  readonly port: number;
  /** As the arguments of `bind`. */
  readonly bind: readonly string[];
}

export class Machine {
  readonly system: LocalSystem;
  readonly clock: Clock;
  /** Absolute. Undefined: the installed files count. */
  readonly folder: string | undefined;
  /** The folder's files, by the paths at which they will be installed. */
  readonly #planned = new Map<string, string>();

  constructor(folder: string | undefined, system: LocalSystem, clock: Clock) {
    this.system = system;
    this.clock = clock;
    this.folder = folder && resolve(folder);
    if (this.folder === undefined) return;
    for (const name of system.list(this.folder))
      this.#planned.set(targetOf(name), join(this.folder, name));
  }

  /** Returns true for a file that is still in the folder. `install` gives it its owner and mode. */
  isPlanned(path: string): boolean {
    return this.#planned.has(path);
  }

  /** Returns the path from which this process reads a file of the service. */
  locate(path: string): string {
    return this.#planned.get(path) ?? this.system.pathOf(path);
  }

  /** The same for an argument of `include`, which may be relative or a pattern. */
  locateIncluded(pattern: string): string {
    if (!pattern.startsWith("/")) return pattern;
    const isPlannedPattern = dirname(pattern) === PLACES.settings && /[*?[]/.test(pattern);
    if (this.folder === undefined || !isPlannedPattern) return this.locate(pattern);
    return join(this.folder, pattern.slice(PLACES.settings.length));
  }

  get hasZookeeper(): boolean {
    return this.#has("zoo.cfg");
  }

  get isGateway(): boolean {
    return this.#has(GATEWAY_FILE);
  }

  #has(name: string): boolean {
    const file = targetOf(name);
    return this.folder === undefined ? this.system.exists(file) : this.isPlanned(file);
  }
}
