/**
 * Decides whether the HTTP port serves the console (`http-console`).
 *
 * The console runs every command, and asks for no certificate. So `auto` serves it only to callers that `port` would take, too.
 */
import type { ConfigValues } from "../config/directives.ts";
import { isLoopback, listenAddresses } from "../server/ports/network.ts";

const TURN_ON =
  "It lets users run their commands over HTTP, without a client certificate. To turn it on, start dkv with http-console yes";

const hostsOf = (bind: readonly string[]): string[] =>
  listenAddresses(bind).map(({ hostname }) => hostname);

/** Returns true if `bind` listens wherever `host` does, or if only this machine can reach `host`. */
function isCovered(host: string, bind: readonly string[]): boolean {
  if (isLoopback(host) || host === "localhost") return bind.length > 0;
  return bind.includes(host) || bind.includes(host.includes(":") ? "::" : "0.0.0.0");
}

/** Returns the text for a browser if the console is off; undefined if it is on. */
export function whyConsoleIsOff(config: ConfigValues): string | undefined {
  const off = (reason: string) => `ERR the console is off, because ${reason}. ${TURN_ON}`;
  const choice = config.get("http-console");
  if (choice !== "auto") return choice === "yes" ? undefined : off("http-console is no");
  if (config.get("port") === 0) return off("clients need TLS or the Unix socket (port 0)");
  const bind = hostsOf(config.get("bind"));
  const isWider = hostsOf(config.get("http-bind")).some((host) => !isCovered(host, bind));
  return isWider ? off("http-bind has an address that bind does not have") : undefined;
}
