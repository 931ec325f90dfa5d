/**
 * Loaded before dkv (`preload`): members bear a silent writer for long. A campaign of heavy pipelines on a busy machine then has
 * no failover that it has not caused. A killed writer is still replaced at once, since its connections close.
 */
import { DEFAULT_REPLICATION_OPTIONS } from "../../src/cluster/replication/options.ts";

Object.assign(DEFAULT_REPLICATION_OPTIONS, { suspicionMs: 10_000, lossMs: 30_000 });
