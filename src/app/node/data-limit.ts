/**
 * The disk space that the data may take. In Redis `maxmemory` bounds a cache; here `max-data` does, by default the whole disk. So
 * with an eviction policy the log says how large the cache may get.
 */
import type { Logger } from "../../base/logger.ts";
import type { Config } from "../../config/config.ts";

/**
 * Returns the function that the store asks for `max-data` in bytes, 0 if there is none. It logs the cache's size at its first
 * call, and after a change of the policy or of `max-data`.
 */
export function dataLimitOf(config: Config, log: Logger): (diskBytes: number) => number {
  let loggedSettings = "";
  return (diskBytes) => {
    const policy = config.get("maxmemory-policy");
    const limit = config.get("max-data");
    const limitBytes = limit.bytesOf(diskBytes);
    const settings = `${policy} ${limit}`;
    if (settings === loggedSettings) return limitBytes;
    loggedSettings = settings;
    if (policy === "noeviction") return limitBytes;
    const bytes = Math.floor(Math.min(limitBytes || diskBytes, diskBytes));
    const message = `the cache may grow to ${Math.round(bytes / 2 ** 20)}mb on disk`;
    if (limitBytes > 0) log.info({ policy, bytes }, message);
    else
      log.warn(
        { policy, bytes },
        `${message}, all that min-free-disk leaves: maxmemory bounds the process, not the data. Set max-data to bound the cache`,
      );
    return limitBytes;
  };
}
