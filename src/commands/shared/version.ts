/** The versions that clients and tools see: that of Redis, by which they choose commands, and that of dkv. */
import packageJson from "../../../package.json" with { type: "json" };

/** The version of Redis that dkv is compatible with. */
export const REDIS_VERSION = "7.0.15";
export const DKV_VERSION: string = packageJson.version;
