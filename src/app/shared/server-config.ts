/** Reads the configuration of a server or a gateway. A start and the check of a machine both begin with this, so they refuse the same. */
import { Config, type ConfigSources } from "../../config/config.ts";
import { refuseMissingPrerequisites } from "../../config/mistakes/missing-protection.ts";
import { configureGateway } from "../gateway/gateway-config.ts";

export type ServerKind = "server" | "gateway";

/** Throws StartupError. */
export function loadServerConfig(sources: ConfigSources, kind: ServerKind): Config {
  const config = Config.load(sources);
  if (kind === "gateway") configureGateway(config, sources.environment);
  else refuseMissingPrerequisites(config);
  return config;
}
