/** The errors of a login, and the check for a port that has one password of its own. */
import { createHash, timingSafeEqual } from "node:crypto";
import { DEFAULT_USER } from "./user.ts";

export const NO_AUTH = "NOAUTH Authentication required.";
export const WRONG_PASSWORD = "WRONGPASS invalid username-password pair or user is disabled.";
export const NO_PASSWORD =
  "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?";
export const HELLO_NO_AUTH =
  "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time";

/**
 * Returns true if the password is right. While none is required, any password is accepted. The time that this takes does not
 * depend on how much of the password is right.
 */
export function isPasswordAccepted(
  accepted: readonly string[],
  user: string,
  password: string | Uint8Array,
): boolean {
  if (user !== DEFAULT_USER) return false;
  const given = digest(password);
  return accepted.length === 0 || accepted.some((one) => timingSafeEqual(given, digest(one)));
}

function digest(text: string | Uint8Array): Buffer {
  return createHash("sha256").update(text).digest();
}
