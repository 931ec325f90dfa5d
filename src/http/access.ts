/**
 * Access to the HTTP port follows the rules of the port for RESP. User and password come as `Authorization: Basic`; an empty
 * name stands for `default`. While that user needs no password, protected mode refuses requests from other machines.
 *
 * /metrics and /cluster show no keys or values, and scrapers rarely have certificates. So a password stands in for a certificate or
 * the Unix socket there. Nothing does for values and the console (switches.ts).
 */

import { acceptedSecrets } from "../base/secrets.ts";
import type { Config } from "../config/config.ts";
import { isPasswordAccepted, NO_AUTH, WRONG_PASSWORD } from "../execution/access/authentication.ts";
import { DEFAULT_USER, NO_USER, type User } from "../execution/access/user.ts";
import type { Users } from "../execution/access/users.ts";
import type { ServerContext } from "../execution/handler.ts";
import { commandNamed } from "../execution/table/command-table.ts";
import { clientTermsOf, TERMS_TEXT } from "../server/ports/client-terms.ts";
import { isLoopback, PROTECTED_MODE_REPLY } from "../server/ports/network.ts";
import { textResponse } from "./text-response.ts";

const BASIC = /^Basic ([A-Za-z0-9+/]*={0,2})$/i;
const CHALLENGE = { "www-authenticate": 'Basic realm="dkv", charset="UTF-8"' };
/** The text of the reply, without type marker and line end. */
const PROTECTED = PROTECTED_MODE_REPLY.toString().slice(1).trimEnd();

/** `localhost` or an address, with or without a port. */
const LOCAL_HOST = /^(localhost|[\d.]+|\[[\da-f:.]+\])(:\d+)?$/i;
const NEEDS_ADDRESS =
  "DENIED no password is set, so the URL must name localhost or an IP address: use one, or set requirepass";
export const FOREIGN_HOST = `${NEEDS_ADDRESS} or protected-mode no`;

/**
 * Returns whether the request may come from a web page of another site, whose name now resolves to this machine (DNS rebinding).
 * This matters only if protected mode is the sole protection.
 */
export function isForeign(users: Users, headers: Headers): boolean {
  return users.isProtected && hasForeignHost(headers);
}

function hasForeignHost(headers: Headers): boolean {
  const host = headers.get("host");
  return host !== null && !LOCAL_HOST.test(host);
}

/**
 * Returns the response for a caller that the console refuses while `default` needs no password. Another site is refused also
 * without protected mode: it could run every command, which it cannot on the port for RESP.
 */
export function refuseStranger(
  { users }: ServerContext,
  headers: Headers,
  remoteAddress: string,
): Response | undefined {
  if (users.isProtected && !isLoopback(remoteAddress)) return textResponse(403, PROTECTED);
  const isOfOtherSite = users.newcomer !== NO_USER && hasForeignHost(headers);
  return isOfOtherSite ? textResponse(403, NEEDS_ADDRESS) : undefined;
}

/** Returns name and password, with one character per byte. */
function loginOf(header: string): [name: string, password: string] | undefined {
  const text = Buffer.from(BASIC.exec(header)?.[1] ?? "", "base64").toString("latin1");
  const colon = text.indexOf(":");
  return colon < 0 ? undefined : [text.slice(0, colon) || DEFAULT_USER, text.slice(colon + 1)];
}

/** Returns the user of the request, or the response that refuses it. */
export function userOf(
  { users, statistics }: ServerContext,
  headers: Headers,
  remoteAddress: string,
): User | Response {
  if (users.isProtected && !isLoopback(remoteAddress)) return textResponse(403, PROTECTED);
  if (!users.lease.isCurrent || users.isBarred) return textResponse(503, users.unconfirmed);
  const header = headers.get("authorization");
  const login = header === null ? undefined : loginOf(header);
  // A name that is no user's may be meant for a proxy. It changes nothing while `default` is open.
  const isNamed = login !== undefined && users.named(login[0]) !== undefined;
  const user = isNamed ? (users.authenticate(...login) ?? NO_USER) : users.newcomer;
  if (user !== NO_USER) return user;
  if (header !== null) statistics.denied.auth++;
  return textResponse(401, header === null ? NO_AUTH : WRONG_PASSWORD, CHALLENGE);
}

/**
 * Returns the response that refuses a request before the users are known. Every page then only says that the server is loading,
 * so a request that names a user gets it without a check.
 */
export function refuseWhileLoading(
  config: Config,
  headers: Headers,
  remoteAddress: string,
): Response | undefined {
  const accepted = acceptedSecrets(config, "requirepass");
  const header = headers.get("authorization");
  if (accepted.length === 0) {
    const isProtected = config.get("protected-mode") && header === null;
    return isProtected && !isLoopback(remoteAddress) ? textResponse(403, PROTECTED) : undefined;
  }
  const [name = DEFAULT_USER, password = ""] = loginOf(header ?? "") ?? [];
  if (name !== DEFAULT_USER || isPasswordAccepted(accepted, name, Buffer.from(password, "latin1")))
    return undefined;
  return textResponse(401, header === null ? NO_AUTH : WRONG_PASSWORD, CHALLENGE);
}

/** Returns true if the user may run the command, such as `cluster|nodes`, and `rename-command` does not hide it. */
export function mayUse({ commandNames }: ServerContext, user: User, command: string): boolean {
  const spec = commandNamed(command)!;
  return user.mayCall(spec) && commandNames.hasOwnName(spec);
}

/** Returns the error unless mayUse(), and counts the refusal of a user. */
export function whyNoRight(
  context: ServerContext,
  user: User,
  command: string,
): string | undefined {
  if (mayUse(context, user, command)) return undefined;
  if (user.mayCall(commandNamed(command)!))
    return `DENIED this needs the command '${command}', which rename-command hides: remove that line, and restrict the command by users`;
  context.statistics.denied.command++;
  return `NOPERM this user has no permissions to run the '${command}' command`;
}

/** Returns the response that refuses a page, unless the caller may run the command that shows the same. */
export function refusePage(
  context: ServerContext,
  user: User,
  command: string,
): Response | undefined {
  const terms = clientTermsOf(context.config);
  if ((terms === "certificate" || terms === "socket") && user.rules.hasNoPassword) {
    const advice = `log in as a user that has a password and the rule +${command}`;
    return textResponse(403, `DENIED ${TERMS_TEXT[terms]}, and HTTP has no such check: ${advice}`);
  }
  const error = whyNoRight(context, user, command);
  return error === undefined ? undefined : textResponse(403, error);
}
