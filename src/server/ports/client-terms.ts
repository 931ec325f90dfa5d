/** What the ports for clients ask of a connection before any login. Another port must not give their data or rights for less. */
import type { ConfigValues } from "../../config/directives.ts";

/** `socket`: the right to write to the file of the Unix socket. */
export type ClientTerms = "none" | "tls" | "certificate" | "socket";

export const TERMS_TEXT = {
  tls: "clients need TLS (port 0)",
  certificate: "clients need a certificate (port 0, tls-auth-clients yes)",
  socket: "clients need the Unix socket (port 0)",
} as const;

/** Returns the terms of the TCP port that asks for least, or else those of the Unix socket. CONFIG SET may change them. */
export function clientTermsOf(config: ConfigValues): ClientTerms {
  if (config.get("port") !== 0) return "none";
  if (config.get("tls-port") !== 0)
    return config.get("tls-auth-clients") === "yes" ? "certificate" : "tls";
  return config.get("unixsocket") === "" ? "none" : "socket";
}
