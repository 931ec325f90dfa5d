/** Repeats an operator's change of the documents, since a set's document may change at the same time. */
import { DocumentError } from "../coordination/documents.ts";

const TRIES = 5;
export const TRY_AGAIN = "TRYAGAIN the coordinator cannot be asked now";

/** Calls `attempt` while it returns TRY_AGAIN. Returns undefined if it succeeded, otherwise an error reply. */
export async function tryChange(
  attempt: () => Promise<string | undefined>,
): Promise<string | undefined> {
  try {
    for (let tried = 0; tried < TRIES; tried++) {
      const problem = await attempt();
      if (problem !== TRY_AGAIN) return problem;
    }
    return TRY_AGAIN;
  } catch (error) {
    if (!(error instanceof DocumentError)) throw error;
    return `ERR ${error.message}`;
  }
}
