/**
 * Access to the HTTP port follows the rules of the port for RESP. The password comes as `Authorization: Basic`, with the user
 * `default` or an empty one. If no password is set, protected mode refuses requests from other machines.
 */

import type { Config } from "../config/config.ts";
import {
  DEFAULT_USER,
  hasPassword,
  isAccepted,
  isProtected,
  NO_AUTH,
  WRONG_PASSWORD,
} from "../execution/access/authentication.ts";
import { isLoopback, PROTECTED_MODE_REPLY } from "../server/network.ts";
import { textResponse } from "./text-response.ts";

const BASIC = /^Basic ([A-Za-z0-9+/]*={0,2})$/i;
const CHALLENGE = { "www-authenticate": 'Basic realm="dkv", charset="UTF-8"' };
/** The text of the reply, without type marker and line end. */
const PROTECTED = PROTECTED_MODE_REPLY.toString().slice(1).trimEnd();

/** `localhost` or an address, with or without a port. */
const LOCAL_HOST = /^(localhost|[\d.]+|\[[\da-f:.]+\])(:\d+)?$/i;
export const FOREIGN_HOST =
  "DENIED no password is set, so the URL must name localhost or an IP address: use one, or set requirepass or protected-mode no";

/**
 * Returns whether the request may come from a web page of another site, whose name now resolves to this machine (DNS rebinding).
 * This matters only if protected mode is the sole protection.
 */
export function isForeign(config: Config, headers: Headers): boolean {
  if (!isProtected(config)) return false;
  const host = headers.get("host");
  return host !== null && !LOCAL_HOST.test(host);
}

function isAuthorized(config: Config, header: string | null): boolean {
  const match = BASIC.exec(header ?? "");
  if (match === null) return false;
  const text = Buffer.from(match[1]!, "base64").toString();
  const colon = text.indexOf(":");
  if (colon < 0) return false;
  return isAccepted(config, text.slice(0, colon) || DEFAULT_USER, text.slice(colon + 1));
}

/** Returns the response that refuses the request, or undefined if access is allowed. */
export function refuseAccess(
  config: Config,
  headers: Headers,
  remoteAddress: string,
): Response | undefined {
  if (isProtected(config) && !isLoopback(remoteAddress)) return textResponse(403, PROTECTED);
  if (!hasPassword(config)) return undefined;
  const header = headers.get("authorization");
  if (isAuthorized(config, header)) return undefined;
  return textResponse(401, header === null ? NO_AUTH : WRONG_PASSWORD, CHALLENGE);
}
