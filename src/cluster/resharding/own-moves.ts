/**
 * Which documents of moves a writer follows: those that name its set. In a rebalance of a hundred sets, that is one in fifty.
 *
 *     id of a move = random (16 digits) + source (6) + destination (6) + MARK (12)
 *
 * - The id shows the two sets, so a writer passes over other sets' moves without reading them. An id without the mark is from
 *   an early version, and may be of any set.
 * - A writer does not watch the folder, which changes with the end of each move. It lists the folder when its set's document
 *   changes: each move is created with a write of its source's document (move-requests.ts). A destination lists it when the
 *   source's first message arrives.
 * - A set without slots does watch the folder. It has to know of moves that wait, or it would request its share again.
 */
import type { FolderSelection } from "../coordination/document-folder.ts";
import type { SlotMoveDocument } from "../coordination/documents.ts";
import { isUndecided } from "./move-view.ts";

const RANDOM_DIGITS = 16;
const SET_DIGITS = 6;
const MARK = "5e750f5e750f";

/** `random`: new hexadecimal digits, of which the last 16 are used. */
export function moveIdOf(random: string, source: string, destination: string): string {
  const sets = source.slice(0, SET_DIGITS) + destination.slice(0, SET_DIGITS);
  return random.slice(-RANDOM_DIGITS) + sets + MARK;
}

/** Returns false if the id shows that the move is between two other sets. */
function mayName(moveId: string, setId: string): boolean {
  const digits = setId.slice(0, SET_DIGITS);
  return (
    !moveId.endsWith(MARK) ||
    moveId.startsWith(digits, RANDOM_DIGITS) ||
    moveId.startsWith(digits, RANDOM_DIGITS + SET_DIGITS)
  );
}

export function ownMoves(
  setId: string,
  hasSlots: () => boolean,
): FolderSelection<SlotMoveDocument> {
  return {
    isWanted: (id) => mayName(id, setId),
    watchesFolder: () => !hasSlots(),
    isFinal: (move) => !isUndecided(move),
  };
}
