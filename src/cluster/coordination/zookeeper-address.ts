/**
 * Where the ensemble is, as ZooKeeper's own tools write it: `host:port[,host:port…][/chroot]`. The port is 2181 if
 * not given; an IPv6 address stands in brackets. Spaces around servers, and empty places between commas, are ignored.
 */
import { StartupError } from "../../base/errors.ts";
import { isPath } from "./coordinator.ts";

export interface ZookeeperServer {
  readonly host: string;
  readonly port: number;
}

export interface ZookeeperAddress {
  readonly servers: readonly ZookeeperServer[];
  /** "" for the root, or begins with "/"; undefined: not given. */
  readonly chroot: string | undefined;
}

const PORT_DEFAULT = 2181;
const PORT_MAX = 65_535;
const SERVERS_MAX = 64;
const SERVER = /^(?:\[([0-9a-fA-F:.]+)\]|([A-Za-z0-9_.-]+))(?::(\d{1,5}))?$/;

/** Throws StartupError, which says what is wrong. */
export function parseZookeeperAddress(text: string): ZookeeperAddress {
  const slash = text.indexOf("/");
  const list = slash < 0 ? text : text.slice(0, slash);
  const path = slash < 0 ? undefined : text.slice(slash).trimEnd();
  const chroot = path === "/" ? "" : path;
  if (chroot !== undefined && chroot !== "" && !isPath(chroot))
    throw new StartupError(`ZooKeeper: no path: ${chroot}`);
  const places = list.split(",").map((place) => place.trim());
  const named = places.filter((place) => place !== "");
  if (named.length === 0) throw new StartupError(`ZooKeeper: no server in "${text}"`);
  const servers = named.map(parseServer);
  if (servers.length > SERVERS_MAX) throw new StartupError("ZooKeeper: too many servers");
  return { servers, chroot };
}

/** Returns a complaint if the path seems to have further servers in it. It is a valid path, which a running cluster may have. */
export function doubtAbout({ chroot }: ZookeeperAddress): string | undefined {
  if (!chroot?.includes(",")) return undefined;
  return `ZooKeeper: all of "${chroot}" is the path, and names no server. For a new cluster, write the path once, after the last server: zk1,zk2/dkv`;
}

/** Throws StartupError unless the address is fit for a new cluster. */
export function checkZookeeperAddress(text: string): void {
  const doubt = doubtAbout(parseZookeeperAddress(text));
  if (doubt !== undefined) throw new StartupError(doubt);
}

function parseServer(text: string): ZookeeperServer {
  const match = SERVER.exec(text);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3] ?? PORT_DEFAULT);
  if (host === undefined || port < 1 || port > PORT_MAX) {
    throw new StartupError(`ZooKeeper: expected host:port[,host:port…][/chroot], found "${text}"`);
  }
  return { host, port };
}
