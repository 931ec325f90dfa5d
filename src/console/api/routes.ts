/** The routes of the console, by their name in `POST /console/api/<name>`. */
import { actionCluster, actionMoves, actionPlan, actionRun } from "./actions.ts";
import { nodes, run, runAt, session } from "./base-routes.ts";
import type { ConsoleRoutes } from "./call.ts";
import { runLines } from "./command-line.ts";
import { scanKeys } from "./keys-scan.ts";
import { countKeys, deleteKeys, measureKeys } from "./keys-walk.ts";
import { overview } from "./overview.ts";

export const ROUTES: ConsoleRoutes = {
  session,
  nodes,
  run,
  "run-at": runAt,
  overview,
  lines: runLines,
  "keys-scan": scanKeys,
  "keys-sizes": measureKeys,
  "keys-delete": deleteKeys,
  "keys-counts": countKeys,
  "action-cluster": actionCluster,
  "action-moves": actionMoves,
  "action-plan": actionPlan,
  "action-run": actionRun,
};
