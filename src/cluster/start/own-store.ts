/**
 * A member counts only with the store of its incarnation. The stamps (store/directory/stamps.ts) name the incarnation that has last used it:
 *
 *     the stamps have       the node
 *     a later incarnation   refuses: MEMBER is an older copy, and may lack a promise
 *     an earlier one        takes the next incarnation, so it counts again only after a writer has listed it with all committed frames
 *     none                  has an older version's directory, which is taken as it is
 *
 * A member without any file of the log has a damaged store (damaged-start.ts).
 */
import { CorruptionError, StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { INSTALLATION, LOG_FOLDER, MEMBER_FILE } from "../../store/directory/layout.ts";
import { hasLog, Stamps, type StampsOptions } from "../../store/directory/stamps.ts";
import { MemberFile } from "./member-file.ts";

const OTHER_STORE =
  "this node's log and tables are not known to be those that it had as a member: it counts for no quorum until it has all writes again";

/** Throws StartupError or CorruptionError if the node must not use this store. Called before anything else changes the directory. */
export async function requireOwnStore(
  options: StampsOptions & { readonly logger: Logger },
): Promise<Stamps> {
  const { fileSystem, directory, logger } = options;
  const stamps = new Stamps(options);
  const file = MemberFile.open(fileSystem, directory);
  if (file === undefined || file.state.setId === "") return stamps;
  const { incarnation, marksFrom } = file.state;
  const stamped = stamps.incarnation ?? incarnation;
  if (stamped > incarnation)
    throw new StartupError(
      `${directory}/${MEMBER_FILE} is an older copy, of incarnation ${incarnation}, and the store is of incarnation ${stamped}. Nothing was changed. Put the newer file back, or empty the directory`,
    );
  // No writer has listed this incarnation, so it has acknowledged nothing.
  if (marksFrom === null) return stamps;
  if (!hasLog(options) && !fileSystem.exists(`${directory}/${INSTALLATION}`))
    throw new CorruptionError(
      "the log of this member is missing. If its replica set cannot give it a copy, restore a backup",
      { path: `${directory}/${LOG_FOLDER}` },
    );
  if (stamped < incarnation) {
    logger.warn({ incarnation, stamped }, OTHER_STORE);
    await file.reincarnate();
  }
  return stamps;
}
