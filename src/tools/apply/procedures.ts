/** The procedures of `cluster apply`. Each needs a scenario in test/tools/apply. */
import { ADD_MACHINES } from "./add-machines.ts";
import { ADD_SETS } from "./add-sets.ts";
import { ADD_GATEWAYS, DROP_GATEWAYS } from "./gateways.ts";
import { MATCH_FOLDER } from "./match-folder.ts";
import type { ApplyProcedure } from "./procedure.ts";
import { REBUILD_CLUSTER } from "./rescue/rebuild-cluster.ts";
import { REPLACE_MACHINES } from "./rescue/replace-machines.ts";
import { RESTORE_BACKUP } from "./rescue/restore-backup.ts";
import { UNDO_FLUSH } from "./rescue/undo-flush.ts";
import { RESTART_SERVICES } from "./restart-services.ts";

/** The first runs if no option chooses another. */
export const PROCEDURES: readonly ApplyProcedure[] = [
  MATCH_FOLDER,
  ADD_MACHINES,
  ADD_SETS,
  REPLACE_MACHINES,
  REBUILD_CLUSTER,
  RESTORE_BACKUP,
  UNDO_FLUSH,
  RESTART_SERVICES,
  ADD_GATEWAYS,
  DROP_GATEWAYS,
];
