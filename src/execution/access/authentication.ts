/**
 * Decides which clients are authenticated. AUTH, HELLO, RESET, new connections and HTTP ask here, and do not read `requirepass`.
 *
 * `default` is the only user. The time that a comparison takes does not depend on how much of the password is right.
 */
import { createHash, timingSafeEqual } from "node:crypto";
import type { Config } from "../../config/config.ts";
import type { Client } from "../client.ts";
import type { ClientRegistry } from "../client-registry.ts";

export const DEFAULT_USER = "default";
export const NO_AUTH = "NOAUTH Authentication required.";
export const WRONG_PASSWORD = "WRONGPASS invalid username-password pair or user is disabled.";
export const NO_PASSWORD =
  "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?";
export const HELLO_NO_AUTH =
  "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time";

export function hasPassword(config: Config): boolean {
  return config.get("requirepass") !== "";
}

/** Returns true if only clients on this machine are served: protected mode is on, and no password is set. */
export function isProtected(config: Config): boolean {
  return config.get("protected-mode") && !hasPassword(config);
}

/** Returns true if the password is right. While none is set, any password is accepted. */
export function isAccepted(config: Config, user: string, password: string | Uint8Array): boolean {
  return isPasswordAccepted(config.get("requirepass"), user, password);
}

/** The same for a port that has a password of its own. */
export function isPasswordAccepted(
  required: string,
  user: string,
  password: string | Uint8Array,
): boolean {
  if (user !== DEFAULT_USER) return false;
  return required === "" || timingSafeEqual(digest(password), digest(required));
}

/** Gives the client the authentication of a new connection. */
export function resetAuthentication(config: Config, client: Client): void {
  client.isAuthenticated = !hasPassword(config);
}

/** While the password is removed, clients that have not given it are authenticated, too. A new password ends that. */
export function followPassword(config: Config, clients: ClientRegistry): void {
  const admitted = new WeakSet<Client>();
  config.onChange("requirepass", (password) => {
    for (const client of clients.all()) {
      if (admitted.delete(client)) client.isAuthenticated = false;
      if (password !== "" || client.isAuthenticated) continue;
      admitted.add(client);
      client.isAuthenticated = true;
    }
  });
}

function digest(text: string | Uint8Array): Buffer {
  return createHash("sha256").update(text).digest();
}
