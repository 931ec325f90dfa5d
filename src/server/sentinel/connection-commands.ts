/** The commands of the Sentinel port that are about the connection or the process: AUTH, HELLO, CLIENT, PING, QUIT, INFO, ROLE. */

import {
  applyHello,
  getName,
  nameProblem,
  quit,
  replyPong,
  setName,
} from "../../commands/connection/any-port.ts";
import { DKV_VERSION } from "../../commands/shared/version.ts";
import {
  isPasswordAccepted,
  NO_PASSWORD,
  WRONG_PASSWORD,
} from "../../execution/access/authentication.ts";
import { DEFAULT_USER } from "../../execution/access/user.ts";
import { UNCONFIRMED } from "../../execution/access/users.ts";
import { isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import { echoed } from "../../execution/dispatch/error-text.ts";
import { isStackExchangeName } from "../../execution/shown-role.ts";
import type { SentinelCommands, SentinelContext, SentinelService } from "./sentinel-client.ts";
import { hasFewCommands } from "./subscriptions.ts";

const CLIENT_HELP = [
  "CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
  "GETNAME",
  "    Return the name of the current connection.",
  "ID",
  "    Return the ID of the current connection.",
  "SETINFO LIB-NAME|LIB-VER <value>",
  "    Accepted, and without an effect on this port.",
  "SETNAME <name>",
  "    Assign the name <name> to the current connection.",
  "TRACKING|NO-EVICT|NO-TOUCH (ON|OFF)",
  "    Accepted, and without an effect on this port.",
];

export function replyHelpLines({ reply }: SentinelContext, lines: readonly string[]): void {
  reply.array(lines.length + 2);
  for (const line of [...lines, "HELP", "    Prints this help."]) reply.simple(line);
}

function ping(context: SentinelContext): void {
  replyPong(context, hasFewCommands(context));
}

/** Returns false if the password at argument `index` is wrong: the error has been replied. */
function authenticate(context: SentinelContext, name: string, index: number): boolean {
  const { service, client, request, reply } = context;
  const password = request.latin1(index);
  const isOfCluster = name !== DEFAULT_USER;
  if (isOfCluster && !service.users.lease.isCurrent) {
    reply.error(UNCONFIRMED);
    return false;
  }
  const user = isOfCluster ? service.users.authenticate(name, password) : undefined;
  const bytes = Buffer.from(password, "latin1");
  if (user === undefined && !isPasswordAccepted(service.passwords, name, bytes)) {
    reply.error(WRONG_PASSWORD);
    return false;
  }
  client.isAuthenticated = true;
  client.user = user;
  return true;
}

function auth(context: SentinelContext): void {
  const { service, request, reply } = context;
  const user = request.count === 3 ? request.latin1(1) : DEFAULT_USER;
  if (request.count > 3) reply.error(SYNTAX_ERROR);
  else if (request.count === 2 && service.passwords.length === 0) reply.error(NO_PASSWORD);
  else if (authenticate(context, user, request.count - 1)) reply.ok();
}

function hello(context: SentinelContext): void {
  const { client, request, reply } = context;
  const logIn = (nameAt: number, passwordAt: number) =>
    authenticate(context, request.latin1(nameAt), passwordAt);
  if (!applyHello(context, logIn)) return;
  reply.map(6);
  for (const word of ["server", "redis", "version", context.service.redisVersion, "proto"])
    reply.bulkString(word);
  reply.integer(reply.protocol);
  reply.bulkString("id");
  reply.integer(client.id);
  for (const word of ["mode", "sentinel", "modules"]) reply.bulkString(word);
  reply.array(0);
}

/** The port has no CLIENT LIST that could show the value. */
function clientSetInfo({ client, request, reply }: SentinelContext): void {
  const isKnown = isWord(request, 2, "lib-name") || isWord(request, 2, "lib-ver");
  const problem = isKnown
    ? nameProblem(request, 3, request.latin1(2))
    : `ERR Unrecognized option '${echoed(request, 2)}'`;
  if (problem !== undefined) {
    reply.error(problem);
    return;
  }
  if (isWord(request, 2, "lib-name"))
    client.hasOtherLibrary = !isStackExchangeName(request.latin1(3));
  reply.ok();
}

/** rueidis sets up a sentinel's connection like any other, and gives up after an error. The port has no keys to track or touch. */
function clientSwitch({ request, reply }: SentinelContext): void {
  if (isWord(request, 2, "on") || isWord(request, 2, "off")) reply.ok();
  else reply.error(SYNTAX_ERROR);
}

function role({ service, reply }: SentinelContext): void {
  const set = service.monitored();
  reply.array(2);
  reply.bulkString("sentinel");
  reply.array(set === undefined ? 0 : 1);
  if (set !== undefined) reply.bulkString(set.name);
}

function serverLines({ nodeId, port, uptimeMs, redisVersion }: SentinelService): string[] {
  const seconds = Math.floor(uptimeMs / 1000);
  return [
    `redis_version:${redisVersion}`,
    `dkv_version:${DKV_VERSION}`,
    "redis_mode:sentinel",
    `run_id:${nodeId}`,
    `tcp_port:${port}`,
    `uptime_in_seconds:${seconds}`,
    `uptime_in_days:${Math.floor(seconds / 86_400)}`,
  ];
}

/** The port never tilts, runs no scripts and simulates no failures. */
function sentinelLines(service: SentinelService): string[] {
  const set = service.monitored();
  const lines = [
    `sentinel_masters:${set === undefined ? 0 : 1}`,
    "sentinel_tilt:0",
    "sentinel_tilt_since_seconds:-1",
    "sentinel_running_scripts:0",
    "sentinel_scripts_queue_length:0",
    "sentinel_simulate_failure_flags:0",
  ];
  if (set === undefined) return lines;
  const { name, master, replicas, sentinels } = set;
  const state = `status=${master.isDown ? "sdown" : "ok"},address=${master.host}:${master.port}`;
  const counts = `slaves=${replicas.length},sentinels=${sentinels.length + 1}`;
  return [...lines, `master0:name=${name},${state},${counts}`];
}

const INFO_SECTIONS: Readonly<Record<string, (service: SentinelService) => string[]>> = {
  Server: serverLines,
  Clients: ({ clientCount }) => [`connected_clients:${clientCount}`],
  Sentinel: sentinelLines,
};

function info({ service, request, reply }: SentinelContext): void {
  const asked = new Set<string>();
  for (let at = 1; at < request.count; at++) asked.add(request.latin1(at).toLowerCase());
  const isAll = asked.size === 0 || ["all", "default", "everything"].some((all) => asked.has(all));
  const sections = Object.entries(INFO_SECTIONS)
    .filter(([title]) => isAll || asked.has(title.toLowerCase()))
    .map(([title, linesOf]) => `# ${title}\r\n${linesOf(service).join("\r\n")}\r\n`);
  // A sentinel of Redis sends no verbatim string, unlike its other servers.
  reply.bulkString(sections.join("\r\n"));
}

export const CONNECTION_COMMANDS: SentinelCommands = {
  auth: { arity: -2, runsWithoutAuth: true, run: auth },
  hello: { arity: -1, runsWithoutAuth: true, run: hello },
  ping: { arity: -1, runsSubscribed: true, run: ping },
  quit: { arity: -1, runsWithoutAuth: true, runsSubscribed: true, run: quit },
  info: { arity: -1, run: info },
  role: { arity: 1, run: role },
  "client|getname": { arity: 2, run: getName },
  "client|help": { arity: 2, run: (context) => replyHelpLines(context, CLIENT_HELP) },
  "client|id": { arity: 2, run: ({ client, reply }) => reply.integer(client.id) },
  "client|no-evict": { arity: 3, run: clientSwitch },
  "client|no-touch": { arity: 3, run: clientSwitch },
  "client|setinfo": { arity: 4, run: clientSetInfo },
  "client|setname": { arity: 3, run: setName },
  "client|tracking": { arity: -3, run: clientSwitch },
};
