/**
 * Decides whether the HTTP port serves values (`http-values`) and the console (`http-console`).
 *
 * Both run commands, and HTTP asks for no certificate. So `auto` serves them only to callers that a port for clients would take, too.
 */
import type { ConfigValues } from "../config/directives.ts";
import { clientTermsOf, TERMS_TEXT } from "../server/ports/client-terms.ts";
import { isLoopback, listenAddresses } from "../server/ports/network.ts";

const hostsOf = (bind: readonly string[]): string[] =>
  listenAddresses(bind).map(({ hostname }) => hostname);

/** Returns true if `bind` listens wherever `host` does, or if only this machine can reach `host`. */
function isCovered(host: string, bind: readonly string[]): boolean {
  if (isLoopback(host) || host === "localhost") return bind.length > 0;
  return bind.includes(host) || bind.includes(host.includes(":") ? "::" : "0.0.0.0");
}

/** Returns why the HTTP port takes callers that the ports for clients refuse; undefined if it takes none. */
function whyEasier(config: ConfigValues): string | undefined {
  const terms = clientTermsOf(config);
  if (terms !== "none" && !(terms === "tls" && config.get("http-tls"))) return TERMS_TEXT[terms];
  const bind = hostsOf(config.get("bind"));
  const isWider = hostsOf(config.get("http-bind")).some((host) => !isCovered(host, bind));
  return isWider ? "http-bind has an address that bind does not have" : undefined;
}

function whyOff(
  config: ConfigValues,
  name: "http-values" | "http-console",
  automatic: string | undefined,
): string | undefined {
  return { auto: automatic, yes: undefined, no: `${name} is no` }[config.get(name)];
}

/** Returns the error for a request below /kv/; undefined if values are served. */
export function whyValuesAreOff(config: ConfigValues): string | undefined {
  const reason = whyOff(config, "http-values", whyEasier(config));
  return (
    reason &&
    `DENIED values over HTTP are off, because ${reason}. To serve them to all callers of this port that can log in, start dkv with http-values yes`
  );
}

/** Returns the text for a browser if the console is off; undefined if it is on. It does not change while the process runs. */
export function whyConsoleIsOff(config: ConfigValues): string | undefined {
  const automatic =
    config.get("port") === 0 ? "clients need TLS or the Unix socket (port 0)" : whyEasier(config);
  const reason = whyOff(config, "http-console", automatic);
  return (
    reason &&
    `ERR the console is off, because ${reason}. It lets users run their commands over HTTP, without a client certificate. To turn it on, start dkv with http-console yes`
  );
}
