/** The fields that a rescue keeps in the folder's state.json: those facts that no machine shows. */
import { z } from "zod";

/** The output of `dkv restore --cluster --dry-run --json`. */
export const restorePlanSchema = z.looseObject({
  clusterId: z.string(),
  plan: z.looseObject({
    history: z.string(),
    momentMs: z.number(),
    slotHash: z.string(),
    hasUsers: z.boolean(),
    sets: z.array(
      z.looseObject({
        point: z.looseObject({ set: z.string(), index: z.number(), timeMs: z.number().optional() }),
        replicationFactor: z.number(),
      }),
    ),
  }),
  tableBytes: z.array(z.number()),
  laterHistories: z.array(z.string()),
});

export type RestorePlan = z.infer<typeof restorePlanSchema>;

export const RESCUE_FIELDS = {
  /** The ids of the clusters that restores have made or used, the present one first. Each names a history in the backup. */
  histories: z.array(z.string()).optional(),
  /** A restore that has only fetched data. It binds nothing, and only saves a second fetch. */
  fetched: restorePlanSchema.optional(),
  /** A rescue that has changed machines. Until it ends, only a rescue may run. */
  unfinished: z
    .looseObject({
      procedure: z.string(),
      /** Its options, as words for a shell. */
      options: z.string(),
      /** The machines whose data has been moved aside. They have new data by now. */
      cleared: z.array(z.string()).optional(),
      /** The addresses of the nodes that are to be forgotten. */
      former: z.array(z.string()).optional(),
      restore: restorePlanSchema.optional(),
      /** All services have started. Any procedure may run, and ends the rescue. */
      isOnlyChecking: z.boolean().optional(),
    })
    .optional(),
};
