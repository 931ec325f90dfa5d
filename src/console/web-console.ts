/**
 * Everything below /console/. console-port.ts loads this file at the first such request.
 *
 *     /console/            the page, and its script, style and icon (page-files.ts). They hold no data, and need no login
 *     /console/api/<name>  the page's calls (api.ts), each with the user's name and password
 *
 * The node keeps no sessions. So a call fails as soon as its user is deleted or has another password.
 */
import type { Clock } from "../base/clock.ts";
import type { Logger } from "../base/logger.ts";
import type { ConsoleGate } from "../http/http-port.ts";
import { ConsoleApi } from "./api/api.ts";
import type { ConsoleRoutes } from "./api/call.ts";
import { PageFiles } from "./page-files.ts";

const API_PREFIX = "api/";

interface WebConsoleParts {
  readonly logger: Logger;
  readonly clock: Clock;
  readonly demoRoutes?: ConsoleRoutes | undefined;
}

export class WebConsole {
  readonly #files: PageFiles;
  readonly #api: ConsoleApi;

  constructor({ logger, clock, demoRoutes }: WebConsoleParts) {
    this.#api = new ConsoleApi(demoRoutes);
    this.#files = new PageFiles(logger, clock);
  }

  /** `path` is the part after /console/, without a query. */
  async answer(path: string, request: Request, gate: ConsoleGate): Promise<Response> {
    const response = gate.refuseStranger() ?? (await this.#route(path, request, gate));
    // The browser would ask for a password itself, and keep it.
    response.headers.delete("www-authenticate");
    return response;
  }

  #route(path: string, request: Request, gate: ConsoleGate): Promise<Response> {
    return path.startsWith(API_PREFIX)
      ? this.#api.answer(path.slice(API_PREFIX.length), request, gate)
      : this.#files.answer(path || "index.html", request);
  }
}
