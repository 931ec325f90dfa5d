/**
 * The HTTP port of a playground. It belongs to no node, so the page in a browser outlives each of them: the playground names the
 * node that answers, and names another one when that node stops.
 */

import * as path from "node:path";
import { StartupError } from "../../base/errors.ts";
import { createLogger } from "../../base/logger.ts";
import { Config } from "../../config/config.ts";
import { type ConsolePortOptions, openConsolePort } from "../../console/console-port.ts";
import type { HttpPort } from "../../http/http-port.ts";
import { PLAYGROUND_HOST } from "./playground.ts";

/** The default port is this far above the first node's, beyond the ports of all nodes. */
export const PAGE_PORT_OFFSET = 80;
/** So many ports are tried, from the default on. */
const PORTS_TRIED = 20;

export interface HttpPlace {
  readonly directory: string;
  readonly port: number;
  /** False if the next free port will do. */
  readonly isExact: boolean;
}

/** Returns undefined if the port is not exact and none is free. Throws StartupError if an exact port is taken. */
export function openPage(
  { directory, port, isExact }: HttpPlace,
  parts: Omit<ConsolePortOptions, "config" | "logger">,
): HttpPort | undefined {
  const logger = createLogger({ level: "notice", file: path.join(directory, "http.log") });
  for (let tried = 0; tried < PORTS_TRIED; tried++) {
    const argv = ["--bind", PLAYGROUND_HOST, "--http-port", `${port + tried}`];
    try {
      return openConsolePort({ ...parts, logger, config: Config.load({ argv, environment: {} }) });
    } catch (cause) {
      if (!(cause instanceof StartupError)) throw cause;
      if (!isExact) continue;
      const problem = `cannot listen on ${PLAYGROUND_HOST}:${port}: choose another --http-port`;
      throw new StartupError(problem, { cause });
    }
  }
  return undefined;
}
