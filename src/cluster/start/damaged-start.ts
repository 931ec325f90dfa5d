/**
 * The start of a node whose directory is damaged:
 *
 *     cannot open ─► waits for the others ─► tries again ─► looks at them again ─► next incarnation ─► sets its store aside
 *                             └─► they do not suffice: refuses, with its data in place
 *
 * The others suffice if they are a seal quorum, and so hold every acknowledged write, and if one of them is sound. A node that
 * waits here has no presence, and one that has set its store aside is not the listed incarnation. So neither counts for another.
 *
 * The node keeps its id and its promise. As the next incarnation it counts for no election and no commit until a writer has listed
 * it again, with all committed frames. If MEMBER itself is damaged, the promise is lost, and the node takes a new id.
 */
import { sleep } from "../../base/clock.ts";
import { CorruptionError, isBadSector, StartupError } from "../../base/errors.ts";
import { LAST_RESORT } from "../../base/placement/replica-priority.ts";
import { LaterFormatError } from "../../store/directory/identity.ts";
import { MEMBER_FILE } from "../../store/directory/layout.ts";
import { SetAside } from "../../store/directory/set-aside.ts";
import { PoisonedFrameError } from "../../wal/frame.ts";
import { replicaSetDocument } from "../coordination/documents.ts";
import { PRESENCE_PATH, setPath } from "../coordination/paths.ts";
import { prioritiesOf } from "../coordination/priorities.ts";
import { LEFTOVER_TIMEOUTS } from "../node/registration.ts";
import { readPresent } from "../operator/take-over.ts";
import { readKept } from "../orphan/kept-documents.ts";
import { sealsNeeded } from "../replication/claim.ts";
import { isListed, type NodeLife } from "../replication/quorum.ts";
import type { JoinOptions } from "./join-cluster.ts";
import { MemberFile } from "./member-file.ts";

const LOOK_MS = 500;
/** The other nodes have so long to start. */
const PATIENCE_MS = 30_000;
export const CANNOT_OPEN =
  "this node's directory is damaged: it takes a copy if the other members have all writes, and one of them is sound";
const STAYS =
  "too few sound members of its replica set run, so this node's data stays as it is. Start the others; if they are damaged, too, restore a backup";
const OUTDATED =
  "is damaged, and is an older copy of this node's directory: start the node on the newer one, or on an empty one";
const MOVED =
  "has set its damaged data aside, and removes it when the replica set has a new copy. Check this node's disk";

type StartOptions = Pick<
  JoinOptions,
  "clock" | "coordinator" | "directory" | "fileSystem" | "logger"
>;

/** Returns the result of `open`, which must leave nothing running when it fails. */
export async function openOrSetAside<T>(options: StartOptions, open: () => Promise<T>): Promise<T> {
  const aside = new SetAside(options.fileSystem, options.directory);
  for (let hasWaited = false; !aside.isMoving; hasWaited = true) {
    try {
      return await open();
    } catch (error) {
      // The second try may have replayed the log for minutes, so the others are checked after it, too.
      if (!isDamage(error) || !(await waitForOthers(options, error, hasWaited))) throw error;
      if (hasWaited) aside.begin();
    }
  }
  // One read decides, also at a start that continues the move: a bad sector may come and go.
  const member = readMember(options);
  await member?.reincarnate();
  aside.move(member === undefined);
  options.logger.warn({ path: aside.path }, MOVED);
  return await open();
}

/** A copy would have the same format and the same frames. A failed write or sync is final. */
export function isDamage(error: unknown): error is Error {
  if (error instanceof LaterFormatError || error instanceof PoisonedFrameError) return false;
  if (isBadSector(error)) return error.message.startsWith("cannot read");
  return error instanceof CorruptionError;
}

/** Returns undefined if the file is missing or damaged. */
function readMember({ fileSystem, directory }: StartOptions): MemberFile | undefined {
  try {
    return MemberFile.open(fileSystem, directory);
  } catch (error) {
    if (isDamage(error)) return undefined;
    throw error;
  }
}

/** Returns true when the set is seen to do without this directory. */
async function waitForOthers(
  options: StartOptions,
  error: Error,
  hasWaited: boolean,
): Promise<boolean> {
  const { clock, coordinator, directory, fileSystem, logger } = options;
  // Without that file the directory may have served alone.
  if (!fileSystem.exists(`${directory}/${MEMBER_FILE}`)) return false;
  const own = readMember(options)?.state;
  const kept = readKept(options, own?.clusterId)?.own?.document;
  const setId = own?.setId ?? kept?.id ?? "";
  if (setId === "" || kept?.replicationFactor === 1) return false;
  if (!hasWaited) {
    logger.error({ problem: error.message }, CANNOT_OPEN);
    // The others may have failed together with this node, and their sessions outlast them.
    await sleep(clock, LEFTOVER_TIMEOUTS * coordinator.session.timeoutMs);
  }
  for (const endMs = clock.monotonicMs() + PATIENCE_MS; clock.monotonicMs() < endMs;) {
    if (await doOthersSuffice(options, setId, own)) return true;
    await sleep(clock, LOOK_MS);
  }
  logger.error({ set: setId }, STAYS);
  return false;
}

async function doOthersSuffice(
  { coordinator, directory }: StartOptions,
  setId: string,
  { nodeId, incarnation }: NodeLife = { nodeId: "", incarnation: 0 },
): Promise<boolean> {
  const path = setPath(setId);
  const read = await coordinator.read(path, { fresh: true });
  const listed = await coordinator.list(PRESENCE_PATH);
  // If this node is present, the directory is a copy of a running node's.
  if (read.kind !== "ok" || listed.kind !== "ok" || listed.names.includes(nodeId)) return false;
  const document = replicaSetDocument.parse(path, read.data);
  // The next incarnation of an old snapshot could be the listed one, without the frames that it has acknowledged.
  const known = [...document.members, ...document.learners];
  if (known.some((each) => each.nodeId === nodeId && each.incarnation > incarnation))
    throw new StartupError(`${directory} ${OUTDATED}`);
  const present = (await readPresent(coordinator, document.members)) ?? [];
  const others = present.filter((each) => isListed(document.members, each));
  const priorities = prioritiesOf(listed.names);
  const isOneSound = others.some((each) => priorities.get(each.nodeId) !== LAST_RESORT);
  return isOneSound && others.length >= sealsNeeded(document);
}
