/**
 * Everything below /console/. The HTTP port loads this file at the first such request.
 *
 *     /console/            the page, and its script, style and icon (page-files.ts). They hold no data, and need no login
 *     /console/api/<name>  the page's calls (api.ts), each with the user's name and password
 *
 * The node keeps no sessions. So a call fails as soon as its user is deleted or has another password.
 */
import type { Logger } from "../../base/logger.ts";
import type { User } from "../../execution/access/user.ts";
import type { Server } from "../../server/server.ts";
import { textResponse } from "../text-response.ts";
import { ConsoleApi } from "./api.ts";
import type { ConsoleRoutes } from "./call.ts";
import { PageFiles } from "./page-files.ts";

const API_PREFIX = "api/";
const POLICY = [
  "default-src 'none'",
  ...["script", "style", "img", "connect"].map((kind) => `${kind}-src 'self'`),
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
];
const HEADERS = {
  "content-security-policy": POLICY.join("; "),
  "x-frame-options": "DENY",
  "x-content-type-options": "nosniff",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "cache-control": "no-store",
};

/** The HTTP port's decisions about one request. */
export interface ConsoleGate {
  readonly address: string;
  readonly port: number;
  /** Returns the response for a caller that protected mode keeps out. */
  refuseStranger(): Response | undefined;
  /** Returns the server and the caller's user, or the response that refuses the caller. */
  admit(): Promise<{ server: Server; user: User } | Response>;
}

/** Returns the response for a request that the console's own page cannot have made. */
function refuseCall({ method, headers }: Request): Response | undefined {
  if (method !== "POST") return textResponse(405, "ERR use POST", { allow: "POST" });
  const site = headers.get("sec-fetch-site") ?? "same-origin";
  if (headers.has("x-dkv-console") && site === "same-origin") return undefined;
  return textResponse(403, "DENIED only the console's own page may call this: open /console/");
}

export class WebConsole {
  readonly #files: PageFiles;
  readonly #api: ConsoleApi;

  constructor(logger: Logger, demoRoutes: ConsoleRoutes | undefined) {
    this.#api = new ConsoleApi(demoRoutes);
    this.#files = new PageFiles(logger);
  }

  /** `path` is the part after /console/, without a query. */
  async answer(path: string, request: Request, gate: ConsoleGate): Promise<Response> {
    const response = gate.refuseStranger() ?? (await this.#route(path, request, gate));
    for (const [name, value] of Object.entries(HEADERS))
      if (!response.headers.has(name)) response.headers.set(name, value);
    // The browser would ask for a password itself, and keep it.
    response.headers.delete("www-authenticate");
    return response;
  }

  async #route(path: string, request: Request, gate: ConsoleGate): Promise<Response> {
    if (!path.startsWith(API_PREFIX)) return this.#files.answer(path || "index.html", request);
    const admitted = refuseCall(request) ?? (await gate.admit());
    if (admitted instanceof Response) return admitted;
    const caller = { ...admitted, address: gate.address, port: gate.port, signal: request.signal };
    return this.#api.answer(path.slice(API_PREFIX.length), request, caller);
  }
}
