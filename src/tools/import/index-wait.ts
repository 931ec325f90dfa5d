/** Waits until the target has built its search indexes. A query during a backfill misses rows, so an import has not ended before. */
import { sleep } from "../../base/clock.ts";
import { counted } from "../../base/text/figures.ts";
import { openAny } from "../client/resp-client.ts";
import { indexProgress } from "../remote/indexes.ts";
import { NodeLink } from "../remote/node-link.ts";
import { ProgressLine } from "../terminal/progress-line.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import type { ImportRequest } from "./import-request.ts";

const POLL_MS = 100;
/** Long enough for a failover. */
const PATIENCE_MS = 120_000;
const HINT = "The keys are there, but queries miss rows until FT.INFO shows indexing 0.";

/** Returns the finished share of each index that is being built. */
async function sharesAt({ addresses, connection, environment }: ImportRequest): Promise<number[]> {
  const client = await openAny(addresses, connection);
  try {
    return await indexProgress(new NodeLink(client, environment.clock));
  } finally {
    client.close();
  }
}

/** Throws ToolError if the work stands still, and when `isStopped` returns true. */
export async function awaitIndexes(
  request: ImportRequest,
  isStopped: () => boolean,
): Promise<void> {
  const { clock } = request.environment;
  const line = new ProgressLine(request.environment, "indexing");
  let shown = "";
  let problem = "they do not advance, as on a full disk or at max-data";
  try {
    for (let movedMs = clock.monotonicMs(); clock.monotonicMs() - movedMs < PATIENCE_MS;) {
      const shares = await sharesAt(request).catch((error) => {
        if (!(error instanceof ToolError) || error.message.includes("NOPERM")) throw error;
        problem = error.message;
      });
      if (shares?.length === 0) return;
      if (shares !== undefined && `${shares}` !== shown) {
        [shown, movedMs] = [`${shares}`, clock.monotonicMs()];
        line.show(Math.min(...shares), 1, () => counted(shares.length, "index", "indexes"));
      }
      if (isStopped()) throw new ToolError("interrupted", { hint: HINT, exitCode: EXIT_FAILED });
      await sleep(clock, POLL_MS);
    }
  } finally {
    line.clear();
  }
  throw new ToolError(`the search indexes are not complete: ${problem}`, {
    hint: HINT,
    exitCode: EXIT_FAILED,
  });
}
