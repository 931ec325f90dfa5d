/**
 * The HTTP port, for monitoring, probes and small scripts.
 *
 *     /console/                 the console, for browsers (src/console)
 *     /metrics                  for Prometheus
 *     /cluster                  the topology as JSON
 *     /kv/<key>                 values (kv-interface.ts)
 *     /livez /readyz /healthz   probes; these need no password
 *
 * The port listens before the node has recovered, so that a probe can tell a slow start from a process that has died. Before
 * serve() and after drain(), requests for the topology and for values get the status 503.
 */

import { AssertionError } from "../base/assert.ts";
import { type Clock, sleep } from "../base/clock.ts";
import type { Logger } from "../base/logger.ts";
import type { TlsCredentials } from "../base/net/tls-credentials.ts";
import { CLUSTER_LOST } from "../cluster/current-topology.ts";
import type { Config } from "../config/config.ts";
import { NO_USER, type User } from "../execution/access/user.ts";
import { HTTP_RESERVED, httpConnectionsMax } from "../server/ports/admission.ts";
import type { Server } from "../server/server.ts";
import {
  FOREIGN_HOST,
  isForeign,
  refusePage,
  refuseStranger,
  refuseWhileLoading,
  userOf,
} from "./access.ts";
import { clusterView } from "./cluster-view.ts";
import { decodeKey, serveKv } from "./kv-interface.ts";
import { LOADING_TEXT, Metrics } from "./metrics/metrics.ts";
import { GUARD_HEADERS, refuseOtherSite } from "./other-sites.ts";
import { whyNotReady } from "./readiness.ts";
import { whyValuesAreOff } from "./switches.ts";
import { errorResponse, STOPPING, textResponse } from "./text-response.ts";
import type { Caller } from "./wire/exchange.ts";
import { HttpListener } from "./wire/http-listener.ts";

/** The HTTP port's decisions about one request. */
export interface ConsoleGate {
  readonly address: string;
  readonly port: number;
  isStopping(): boolean;
  /** Returns the response for another machine or another site, which a console without a password does not serve. */
  refuseStranger(): Response | undefined;
  /** Returns the server and the caller's user, or the response that refuses the caller. */
  admit(): Promise<{ server: Server; user: User } | Response>;
}

/** Serves everything below /console/. */
export interface MountedConsole {
  /** The text for a browser if the console is off; undefined if it is on. */
  readonly whyOff: string | undefined;
  /** Called when the port starts to serve `server`, in the place of `former`. */
  watch(server: Server, former: Server | undefined): void;
  /** `path` is the part after /console/, without a query. */
  answer(path: string, request: Request, gate: ConsoleGate): Promise<Response>;
}

export interface HttpPortOptions {
  readonly config: Config;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The limit of the process. Undefined: there is none. */
  readonly openFilesMax?: number;
  /** Needed for `http-tls yes`. */
  readonly tls?: TlsCredentials | undefined;
  /** Called after a failed assertion. The process has to end then. */
  onFatal(error: Error): void;
}

const DRAIN_MS_MAX = 5000;
const DRAIN_POLL_MS = 5;
const KV_PREFIX = "/kv/";
const CONSOLE_PREFIX = "/console/";
const PAGES = ["/", "/metrics", "/cluster"];
const PROBES = ["/livez", "/readyz", "/healthz"];
/** All paths that the port serves, with prefixes for values and the console. test/access has a row for each. */
export const HTTP_ROUTES: readonly string[] = [...PROBES, ...PAGES, KV_PREFIX, CONSOLE_PREFIX];
const LOADING = "LOADING dkv is loading the dataset in memory";
const INDEX = `/metrics   /cluster   /kv/<key>   /livez   /readyz`;

/** Returns true for a path that leads a browser to the console. Other programs get the index for `/`. */
function leadsToConsole(path: string, { method, headers }: Request): boolean {
  if (method !== "GET" && method !== "HEAD") return false;
  return (
    path === "/console" || (path === "/" && /\btext\/html\b/.test(headers.get("accept") ?? ""))
  );
}

export class HttpPort {
  readonly #options: HttpPortOptions;
  readonly #listener: HttpListener;
  readonly #metrics: Metrics;
  readonly #console: MountedConsole;
  #server: Server | undefined = undefined;
  #isStopping = false;
  /** Number of requests for values, and of the console, that have not finished. */
  #active = 0;

  /** Listens. Throws StartupError when an address cannot be used. */
  constructor(options: HttpPortOptions, mounted: MountedConsole) {
    this.#options = options;
    const { config, clock, logger, tls } = options;
    this.#metrics = new Metrics(tls);
    this.#console = mounted;
    const port = config.get("http-port");
    const own = config.get("http-bind");
    const bind = own.length === 0 ? config.get("bind") : own;
    this.#listener = new HttpListener({
      bind,
      port,
      credentials: config.get("http-tls") ? tls : undefined,
      clock,
      logger,
      routes: {
        headers: GUARD_HEADERS,
        answer: (path, request, caller) =>
          refuseOtherSite(request) ?? this.#answer(path, request, caller),
        onError: (error) => this.#onError(error),
      },
      hasRoom: (count) => this.#hasRoom(count),
    });
  }

  get port(): number {
    return this.#listener.port;
  }

  /** Starts to answer requests about the node, once it has recovered. */
  serve(server: Server): void {
    if (this.#console.whyOff === undefined) this.#console.watch(server, this.#server);
    this.#server = server;
    server.admission.httpPort = this.#listener;
  }

  /** Refuses new requests, and waits up to DRAIN_MS_MAX until those that run have finished. */
  async drain(): Promise<void> {
    this.#isStopping = true;
    const { clock } = this.#options;
    const deadline = clock.monotonicMs() + DRAIN_MS_MAX;
    while (this.#active > 0 && clock.monotonicMs() < deadline) await sleep(clock, DRAIN_POLL_MS);
  }

  /** Ends all connections. */
  stop(): void {
    this.#isStopping = true;
    this.#listener.stop();
  }

  #hasRoom(count: number): boolean {
    const { config, openFilesMax = Number.POSITIVE_INFINITY } = this.#options;
    if (count < HTTP_RESERVED) return true;
    const hasFile = this.#server?.admission.hasFile ?? true;
    return hasFile && count < httpConnectionsMax(openFilesMax, config);
  }

  #onError(error: Error): void {
    if (error instanceof AssertionError) this.#options.onFatal(error);
    this.#options.logger.warn({ error }, "an HTTP request failed");
  }

  #answer(path: string, request: Request, caller: Caller): Response | Promise<Response> {
    if (PROBES.includes(path)) return this.#probe(path);
    if (path.startsWith(CONSOLE_PREFIX)) return this.#serveConsole(path, request, caller);
    // The address is relative, since a proxy may have a prefix. With `auto` the page says why the console is off.
    if (leadsToConsole(path, request) && this.#options.config.get("http-console") !== "no")
      return textResponse(302, CONSOLE_PREFIX, { location: "console/", vary: "accept" });
    const whyOff = path.startsWith(KV_PREFIX) ? whyValuesAreOff(this.#options.config) : undefined;
    return whyOff === undefined
      ? this.#answerUser(path, request, caller)
      : textResponse(403, whyOff);
  }

  /** Answers the paths that need a user. */
  #answerUser(path: string, request: Request, caller: Caller): Response | Promise<Response> {
    const server = this.#server;
    const waiting = this.#waitForUsers();
    if (waiting !== undefined) return waiting.then(() => this.#answerUser(path, request, caller));
    const user =
      server === undefined
        ? (refuseWhileLoading(this.#options.config, request.headers, caller.address) ?? NO_USER)
        : userOf(server.context, request.headers, caller.address);
    if (user instanceof Response) return user;
    const isValue = path.startsWith(KV_PREFIX);
    if (!isValue && !PAGES.includes(path))
      return textResponse(404, `ERR no such page. Use one of: ${INDEX}`);
    if (!isValue && request.method !== "GET" && request.method !== "HEAD")
      return textResponse(405, "ERR use GET or HEAD", { allow: "GET, HEAD" });
    if (path === "/") return textResponse(200, INDEX);
    if (path === "/metrics")
      return (server && refusePage(server.context, user, "info")) ?? this.#showMetrics();
    if (server === undefined) return errorResponse(LOADING);
    if (this.#isStopping) return errorResponse(STOPPING);
    if (isValue) return this.#serveKv(server, request, path.slice(KV_PREFIX.length), caller, user);
    const { context } = server;
    return refusePage(context, user, "cluster|nodes") ?? Response.json(clusterView(context));
  }

  /** Returns a promise while this node's users may be out of date, and may soon be confirmed. */
  #waitForUsers(): Promise<void> | undefined {
    const users = this.#server?.context.users;
    const waits = users?.lease.isCurrent === false && !users.isUnconfirmed && !this.#isStopping;
    return waits ? users.lease.changed() : undefined;
  }

  async #serveConsole(path: string, request: Request, caller: Caller): Promise<Response> {
    if (this.#console.whyOff !== undefined) return textResponse(404, this.#console.whyOff);
    const { headers } = request;
    const admit = async () => {
      for (let wait = this.#waitForUsers(); wait !== undefined; wait = this.#waitForUsers())
        await wait;
      const server = this.#server;
      if (server === undefined) return errorResponse(LOADING);
      if (this.#isStopping) return errorResponse(STOPPING);
      const { context } = server;
      const user = refuse() ?? userOf(context, headers, caller.address);
      return user instanceof Response ? user : { server, user };
    };
    const refuse = () =>
      this.#server && refuseStranger(this.#server.context, headers, caller.address);
    this.#active++;
    try {
      const name = path.slice(CONSOLE_PREFIX.length).split("?", 1)[0]!;
      const gate = { ...caller, admit, refuseStranger: refuse, isStopping: () => this.#isStopping };
      return await this.#console.answer(name, request, gate);
    } finally {
      this.#active--;
    }
  }

  #whyNotReady(): string | undefined {
    if (this.#isStopping) return "stopping";
    const context = this.#server?.context;
    if (context === undefined || context.loading !== undefined) return "loading";
    if (context.store.feeds.sources.isLoading) return "loading";
    if (context.store.housekeeping.health.state === "stalled")
      return "the disk is stalled: a read, write or sync does not return";
    if (context.users.isBarred) return context.users.unconfirmed.replace(/^ERR /, "");
    if (context.users.lease.isCurrent || context.cluster?.isGateway) return whyNotReady(context);
    return context.cluster?.topology.isLost ? CLUSTER_LOST : "this node cannot confirm its users";
  }

  #probe(path: string): Response {
    const reason = path === "/livez" ? undefined : this.#whyNotReady();
    return reason === undefined ? textResponse(200, "ok") : textResponse(503, reason);
  }

  async #showMetrics(): Promise<Response> {
    const headers = { "content-type": this.#metrics.contentType };
    if (this.#server === undefined) return new Response(LOADING_TEXT, { headers });
    const isReady = this.#whyNotReady() === undefined;
    return new Response(await this.#metrics.text(this.#server.context, isReady), { headers });
  }

  async #serveKv(
    server: Server,
    request: Request,
    encodedKey: string,
    caller: Caller,
    user: User,
  ): Promise<Response> {
    const { config, store, users } = server.context;
    if (isForeign(users, request.headers)) return textResponse(403, FOREIGN_HOST);
    if (encodedKey.includes("?"))
      return textResponse(400, "ERR the URL has a query: write ? in a key as %3F");
    const key = decodeKey(encodedKey);
    if (key === undefined)
      return textResponse(400, "ERR the percent-encoding of the key is not valid: write % as %25");
    if (this.#active >= config.get("maxclients"))
      return errorResponse("TRYAGAIN max number of clients reached");
    const valueBytesMax = Math.min(config.get("proto-max-bulk-len"), store.valueBytesMax);
    this.#active++;
    const client = server.localClient(user, caller.address, caller.port, () => this.#active--);
    return await serveKv({ request, key, client, valueBytesMax });
  }
}
