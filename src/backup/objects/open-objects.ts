/** Opens the ObjectStore that options describe. The options are plain values, so a Worker can be sent them. */

import type { Clock } from "../../base/clock.ts";
import { SYSTEM_DISK } from "../../base/disk/async-disk.ts";
import { DirectoryObjects, type DirectoryObjectsOptions } from "./directory-objects.ts";
import type { ObjectStore } from "./object-store.ts";
import type { S3ObjectsOptions } from "./s3-bucket.ts";
import { S3Objects } from "./s3-objects.ts";

/** They may hold keys: never log them. */
export type ObjectsOptions = DirectoryObjectsOptions | S3ObjectsOptions;

export interface ObjectsEnvironment {
  readonly clock: Clock;
  /** In [0, 1). */
  random(): number;
  /** Called with a sentence for the operator's log. */
  warn?(text: string): void;
}

/**
 * Touches neither disk nor network; the first call does. A server opens one store only: on a mount that hangs, each store
 * keeps a thread of the pool that also syncs the log.
 */
export function openObjects(options: ObjectsOptions, environment: ObjectsEnvironment): ObjectStore {
  const parts = {
    disk: SYSTEM_DISK,
    clock: environment.clock,
    random: () => environment.random(),
    warn: (text: string) => environment.warn?.(text),
  };
  return options.kind === "s3"
    ? new S3Objects(options, parts)
    : new DirectoryObjects(options, parts);
}
