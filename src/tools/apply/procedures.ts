/** The procedures of `cluster apply`. Each needs a scenario in test/tools/apply. */
import { ADD_MACHINES } from "./add-machines.ts";
import { MATCH_FOLDER } from "./match-folder.ts";
import type { ApplyProcedure } from "./procedure.ts";

/** The first runs if no option chooses another. */
export const PROCEDURES: readonly ApplyProcedure[] = [MATCH_FOLDER, ADD_MACHINES];
