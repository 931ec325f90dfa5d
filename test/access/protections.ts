/** Each way to protect a server, with callers and the ports and routes that let them through. */
import { serverFlags, TestAuthority } from "../support/certificates.ts";
import { CLUSTER_SECRET } from "../support/dkv-cluster.ts";
import type { Caller, PORT_ATTEMPTS, ROUTE_ATTEMPTS } from "./doors.ts";

/** The address that the test's network has beside loopback. */
export const OUTSIDE = "192.0.2.1";
const LOCAL = "127.0.0.1";

export type Door = keyof typeof PORT_ATTEMPTS | keyof typeof ROUTE_ATTEMPTS;

export interface Protection {
  readonly flags: readonly string[];
  /** True if a gateway gets it from the nodes, and needs no flag. */
  readonly isInherited?: boolean;
  readonly isAllTls?: boolean;
  /** The first caller may write. */
  readonly callers: Readonly<Record<string, Caller & { readonly passes: readonly Door[] }>>;
}

export const authority = new TestAuthority("dkv test authority");
export const TLS_FLAGS = serverFlags(
  authority.issue("server", { names: ["localhost", LOCAL, OUTSIDE] }),
);
const certificate = authority.issue("app");

const PROBES = ["/livez", "/readyz", "/healthz"] as const;
const PAGES = [...PROBES, "/", "/metrics", "/cluster"] as const;
const CLIENTS = ["port", "tls-port", "unixsocket"] as const;
const ALL = [...CLIENTS, "sentinel-port", ...PAGES, "/kv/", "/console/"] as const;
const without = (...doors: Door[]) => ALL.filter((door) => !doors.includes(door));
const user = (line: string) => ["--user", line];
const ALL_TLS = ["--port", "0", "--http-tls", "yes", "--sentinel-tls", "yes"];
const CERTIFICATES = ["--tls-auth-clients", "yes"];
const SCRAPER = user("scraper on >word +info +cluster|nodes");

/** Without its flags a process listens on all addresses, and asks only nodes for a secret. */
export const PROTECTIONS: Readonly<Record<string, Protection>> = {
  none: {
    flags: [],
    callers: {
      "another machine": { host: OUTSIDE, passes: ALL },
      "with the cluster's secret": {
        host: OUTSIDE,
        secret: CLUSTER_SECRET,
        passes: [...ALL, "peer-port", "tls-peer-port"],
      },
    },
  },
  password: {
    flags: ["--requirepass", "word"],
    isInherited: true,
    callers: {
      // The Sentinel port has a password of its own.
      "with it": { host: OUTSIDE, login: ["default", "word"], passes: without("sentinel-port") },
      "with another": { host: LOCAL, login: ["default", "other"], passes: PROBES },
      "without one": { host: LOCAL, passes: PROBES },
    },
  },
  users: {
    flags: [
      ...user("default off"),
      ...user("admin on >word ~* +@all"),
      ...user("other on >word ~other +get +pttl"),
    ],
    isInherited: true,
    callers: {
      "with all rights": { host: OUTSIDE, login: ["admin", "word"], passes: ALL },
      "with other keys": { host: LOCAL, login: ["other", "word"], passes: [...PROBES, "/"] },
      "with a wrong password": { host: LOCAL, login: ["admin", "other"], passes: PROBES },
      "without a login": { host: LOCAL, passes: PROBES },
    },
  },
  "protected mode": {
    flags: ["--protected-mode", "yes"],
    callers: {
      "this machine": { host: LOCAL, passes: ALL },
      // The Unix socket has no address.
      "another machine": { host: OUTSIDE, passes: [...PROBES, "unixsocket"] },
    },
  },
  bind: {
    flags: ["--bind", LOCAL, "--http-bind", "*"],
    callers: {
      "this machine": { host: LOCAL, passes: without("/kv/", "/console/") },
      "another machine": { host: OUTSIDE, passes: [...PAGES, "unixsocket"] },
    },
  },
  "TLS only, beside ports in clear": {
    flags: ["--port", "0"],
    callers: { any: { host: OUTSIDE, passes: ["tls-port", "unixsocket", ...PAGES] } },
  },
  "TLS only, on all ports": {
    flags: ALL_TLS,
    isAllTls: true,
    callers: { any: { host: OUTSIDE, passes: without("port", "/console/") } },
  },
  "client certificate": {
    flags: [...ALL_TLS, ...CERTIFICATES, ...SCRAPER],
    isAllTls: true,
    callers: {
      "with one": {
        host: OUTSIDE,
        certificate,
        passes: ["tls-port", "unixsocket", "sentinel-port", ...PROBES, "/"],
      },
      "without one": { host: LOCAL, passes: ["unixsocket", ...PROBES, "/"] },
      "a scraper with a password": { host: OUTSIDE, login: ["scraper", "word"], passes: PAGES },
    },
  },
  "client certificate, and HTTP turned on": {
    flags: ["--port", "0", ...CERTIFICATES, "--http-values", "yes", "--http-console", "yes"],
    callers: {
      "without one": { host: LOCAL, passes: ["unixsocket", ...PROBES, "/", "/kv/", "/console/"] },
    },
  },
  "disabled commands": {
    flags: ["GET", "INFO", "CLUSTER"].flatMap((name) => ["--rename-command", name, ""]),
    isInherited: true,
    callers: { any: { host: LOCAL, passes: [...PROBES, "/"] } },
  },
};
