/** The routes of the console, by their name in `POST /console/api/<name>`. */
import { nodes, run, runAt, session } from "./base-routes.ts";
import type { ConsoleRoutes } from "./call.ts";
import { runLines } from "./command-line.ts";

export const ROUTES: ConsoleRoutes = {
  session,
  nodes,
  run,
  "run-at": runAt,
  lines: runLines,
};
