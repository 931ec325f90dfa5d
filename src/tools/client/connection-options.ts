/** The options by which every tool that talks to a server is told where it is. */
import { resolve } from "node:path";
import { type Command, InvalidArgumentError, Option } from "commander";
import { connectionOf } from "../apply/folder/folder-connection.ts";
import { readFolder } from "../apply/folder/folder-store.ts";
import type { ToolEnvironment } from "../environment.ts";
import { ToolError } from "../tool-error.ts";
import type { ClientOptions, ServerAddress } from "./resp-client.ts";
import { addTlsOptions, type TlsFlags, tlsOptions } from "./tls-options.ts";

export interface ConnectionFlags extends TlsFlags {
  readonly host: readonly string[];
  readonly port: readonly number[];
  readonly socket?: string;
  readonly uri?: string;
  readonly user?: string;
  readonly password?: string;
}

const PORT_MAX = 65_535;

export function integerArgument(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^\d+$/.test(text) ? Number(text) : Number.NaN;
    if (value >= min && value <= max) return value;
    throw new InvalidArgumentError(`It must be an integer between ${min} and ${max}.`);
  };
}

const HOSTS: readonly string[] = ["127.0.0.1"];
const PORTS: readonly number[] = [6379];

/** Collects the values of an option that is given several times, or has a list with commas. */
function several<T>(defaults: readonly T[], read: (text: string) => T) {
  return (text: string, before: readonly T[]): readonly T[] => [
    ...(before === defaults ? [] : before),
    ...text.split(",").map(read),
  ];
}

/** `-h` is the host, as in redis-cli; help is `--help`. */
export function addConnectionOptions(command: Command): Command {
  const host = new Option(
    "-h, --host <host>",
    "any node of the cluster, or the server; several: -h a -h b, or a,b",
  );
  const port = new Option("-p, --port <port>", "its port; several: -p 1 -p 2, or 1,2");
  const readPort = integerArgument(1, PORT_MAX);
  const uri = new Option(
    "-u, --uri <uri>",
    "redis://user:password@host:port/database, instead of host and port; rediss:// for TLS",
  );
  const folder = new Option(
    "--folder <folder>",
    "take hosts, password and CA from this folder of `cluster init`",
  );
  command
    .helpOption("--help", "show this help")
    .addOption(host.default(HOSTS, HOSTS[0]).argParser(several(HOSTS, (text) => text)))
    .addOption(port.default(PORTS, `${PORTS[0]}`).argParser(several(PORTS, readPort)))
    .option("-s, --socket <path>", "its Unix socket, instead of host and port")
    .addOption(uri.conflicts(["host", "port", "socket"]))
    .option("--user <name>", "the user; default: default")
    .option("-a, --password <password>", "password; better in the environment, as DKV_CLI_AUTH")
    .addOption(folder.conflicts(["socket", "uri"]))
    .hook("preAction", takeFromFolder);
  return addTlsOptions(command);
}

/** Sets the options that the command line has left open. The password stays that of `--user`, if one is named. */
function takeFromFolder(command: Command): void {
  const { folder, user } = command.opts<{ folder?: string; user?: string }>();
  if (folder === undefined) return;
  const isGiven = (name: string) => command.getOptionValueSource(name) === "cli";
  const found = connectionOf(readFolder(folder));
  const isOnePort = isGiven("host") || new Set(found.port).size === 1;
  const values = {
    ...found,
    port: isOnePort ? found.port.slice(0, 1) : found.port,
    password: user === undefined ? found.password : undefined,
  };
  for (const [name, value] of Object.entries(values))
    if (!isGiven(name)) command.setOptionValueWithSource(name, value, "config");
}

/** Empty texts stand for parts that the URI does not have. The error never shows the URI, which may have a password. */
export function readUri(text: string, name = "--uri") {
  const problem = `${name} is not of the form redis[s]://[[user]:password@]host[:port][/database]`;
  const hint = "Write special characters of a password with percent signs, such as %40 for @.";
  try {
    const { protocol, hostname, port, username, password, pathname, search, hash } = new URL(text);
    const isRedis = /^(redis|valkey)s?:$/.test(protocol) && hostname !== "";
    const hasColon = password !== "" || text.includes(":@");
    if (isRedis && /^\/?\d{0,9}$/.test(pathname + search + hash))
      return {
        address: { host: hostname.replace(/^\[|\]$/g, ""), port: Number(port || PORTS[0]) },
        isTls: /^(rediss|valkeys)/.test(protocol),
        // As in redis-cli, a single word before the @ is the password.
        user: hasColon ? decodeURIComponent(username) : "",
        password: decodeURIComponent(hasColon ? password : username),
        database: pathname.length > 1 ? Number(pathname.slice(1)) : undefined,
      };
  } catch {
    // Reported below.
  }
  throw new ToolError(problem, { hint });
}

/** The database that `--uri` names; 0 if there is none. */
export function databaseOf({ uri }: ConnectionFlags): number {
  return uri === undefined ? 0 : (readUri(uri).database ?? 0);
}

/**
 * The servers to try, in this order: the first host goes with the first port, and so on; where there is one of either, it goes
 * with all of the others.
 */
export function addressesOf({
  host: hosts,
  port: ports,
  socket,
  uri,
}: ConnectionFlags): readonly ServerAddress[] {
  if (uri !== undefined) return [readUri(uri).address];
  if (socket !== undefined) return [{ host: resolve(socket), port: 0 }];
  if (hosts.some((host) => !host.startsWith("/") && /@|:\/\//.test(host)))
    throw new ToolError("--host takes only a name or address", { hint: "Give a URL with --uri." });
  const count = Math.max(hosts.length, ports.length);
  if ([hosts, ports].some(({ length }) => length !== 1 && length !== count)) {
    const problem = `${hosts.length} hosts and ${ports.length} ports`;
    throw new ToolError(problem, { hint: "Give as many ports as hosts, or one of either." });
  }
  return Array.from({ length: count }, (_, at) => ({
    host: hosts[at] ?? hosts[0]!,
    port: ports[at] ?? ports[0]!,
  }));
}

/** Throws ToolError if the URI or a file of TLS cannot be used. */
export function clientOptions(flags: ConnectionFlags, environment: ToolEnvironment): ClientOptions {
  const { clock, variables } = environment;
  const uri = flags.uri === undefined ? undefined : readUri(flags.uri);
  const given =
    variables["DKV_CLI_AUTH"] ?? variables["VALKEYCLI_AUTH"] ?? variables["REDISCLI_AUTH"] ?? "";
  const tls = tlsOptions(uri?.isTls === true ? { ...flags, tls: true } : flags, environment);
  if (tls !== undefined && flags.socket !== undefined)
    throw new ToolError("a Unix socket has no TLS", { hint: "Leave out --tls or --socket." });
  return {
    clock,
    tls,
    user: flags.user ?? (uri?.user || undefined),
    password: flags.password ?? (uri?.password || given),
  };
}
