/** Opens the HTTP port with the console on it. Most of the console is loaded only at its first request. */
import { HttpPort, type HttpPortOptions } from "../http/http-port.ts";
import { whyConsoleIsOff } from "../http/switches.ts";
import type { ConsoleRoutes } from "./api/call.ts";
import { watchCluster } from "./api/overview.ts";
import type { WebConsole } from "./web-console.ts";

export interface ConsolePortOptions extends HttpPortOptions {
  /** Further routes of the console, which only the playground has. */
  readonly demoRoutes?: ConsoleRoutes | undefined;
}

/** Throws StartupError when an address cannot be used. */
export function openConsolePort(options: ConsolePortOptions): HttpPort {
  let loaded: Promise<WebConsole> | undefined;
  return new HttpPort(options, {
    whyOff: whyConsoleIsOff(options.config),
    watch: (server, former) => watchCluster(server.context, former?.context),
    async answer(path, request, gate) {
      loaded ??= import("./web-console.ts").then(({ WebConsole }) => new WebConsole(options));
      return await (await loaded).answer(path, request, gate);
    },
  });
}
