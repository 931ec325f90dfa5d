/**
 * Commands about the connection: PING, ECHO, HELLO, AUTH, RESET, QUIT
 * (https://redis.io/docs/latest/commands/?group=connection).
 */

import { redisVersion } from "../../base/redis-version.ts";
import { NO_PASSWORD, WRONG_PASSWORD } from "../../execution/access/authentication.ts";
import { loggedName } from "../../execution/access/denial-log.ts";
import { DEFAULT_USER } from "../../execution/access/user.ts";
import { SYNTAX_ERROR } from "../../execution/arguments.ts";
import type { Client } from "../../execution/client.ts";
import { unwatchAll } from "../../execution/clients/watched-keys.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import { followedSource } from "../../execution/following.ts";
import type { CommandContext, Handlers, ServerContext } from "../../execution/handler.ts";
import { isRestricted } from "../../execution/pubsub/subscribed-state.ts";
import { isShownAsPrimary } from "../../execution/shown-role.ts";
import { replyModules } from "../shared/modules.ts";
import { applyHello, quit, replyArgument, replyPong } from "./any-port.ts";

function ping(context: CommandContext): void {
  replyPong(context, isRestricted(context.client));
}

function echo({ request, reply }: CommandContext): void {
  replyArgument(reply, request, 1);
}

function auth(context: CommandContext): void {
  const { server, request, reply } = context;
  if (request.count > 3) {
    reply.error(SYNTAX_ERROR);
    return;
  }
  if (request.count === 2 && server.users.named(DEFAULT_USER)!.rules.hasNoPassword) {
    reply.error(NO_PASSWORD);
    return;
  }
  if (authenticate(context, request.count === 3 ? 1 : undefined, request.count - 1)) reply.ok();
}

/** Logs the client in with the arguments at these indexes. Returns false if they are wrong: the error has been replied. */
function authenticate(
  context: CommandContext,
  nameAt: number | undefined,
  passwordAt: number,
): boolean {
  const { server, client, request, reply } = context;
  const name = nameAt === undefined ? DEFAULT_USER : request.latin1(nameAt);
  const user = server.users.authenticate(name, request.latin1(passwordAt));
  if (user !== undefined) {
    server.users.logIn(client, user);
    return true;
  }
  // A transaction may run again, and its refusals count once.
  if (client.work.noteLookup())
    server.denials.add(client, {
      reason: "auth",
      context: client.transaction === undefined ? "toplevel" : "multi",
      object: loggedName(request, 0),
      username: nameAt === undefined ? DEFAULT_USER : loggedName(request, nameAt),
    });
  reply.error(WRONG_PASSWORD);
  return false;
}

function hello(context: CommandContext): void {
  const { server, client, reply } = context;
  const logIn = (nameAt: number, passwordAt: number) => authenticate(context, nameAt, passwordAt);
  if (!applyHello(context, logIn)) return;
  const zone = server.config.get("availability-zone");
  reply.map(zone === "" ? 7 : 8);
  reply.bulkString("server");
  reply.bulkString("redis");
  reply.bulkString("version");
  reply.bulkString(redisVersion(server.config));
  reply.bulkString("proto");
  reply.integer(reply.protocol);
  reply.bulkString("id");
  reply.integer(client.id);
  reply.bulkString("mode");
  reply.bulkString(shardedCluster(server) === undefined ? "standalone" : "cluster");
  reply.bulkString("role");
  const isMaster =
    server.cluster?.replication.isServing ?? followedSource(server.store) === undefined;
  reply.bulkString(isMaster || isShownAsPrimary(server, client) ? "master" : "replica");
  reply.bulkString("modules");
  replyModules(reply, server.config.isRedis8);
  if (zone === "") return;
  reply.bulkString("availability_zone");
  reply.bulkString(zone);
}

/** Resets everything that commands have set for a client, except its authentication and its library's name. */
export function forgetSettings(server: ServerContext, client: Client): void {
  server.clients.removeMonitor(client);
  server.broker.forget(client);
  server.tracking.disable(client);
  unwatchAll(server, client);
  server.cluster?.router.forget(client);
  client.reply.protocol = 2;
  client.transaction = undefined;
  client.database = 0;
  client.selection = "new";
  client.name = "";
  client.replyMode.set("on");
  client.isMonitor = client.isNoEvict = client.isNoTouch = false;
}

function reset({ server, client, reply }: CommandContext): void {
  forgetSettings(server, client);
  client.isFeed = false;
  server.users.logIn(client, server.users.newcomer);
  reply.simple("RESET");
}

export const CONNECTION_HANDLERS: Handlers = { ping, echo, hello, auth, reset, quit };
