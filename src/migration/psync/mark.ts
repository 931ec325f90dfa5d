/**
 * A mark says how far a server or replica set has applied a stream of commands. It is written in the unit of those commands.
 *
 *   8f3c…e1:52093:4       the stream's id, the offset up to which all is applied, the database that is selected there
 *
 * The database is needed because a source sends no SELECT after +CONTINUE. An id of 40 hex digits is a source's replication id.
 * Any other id names a stream that cannot be resumed, such as a first copy.
 */

export interface FeedMark {
  readonly id: string;
  readonly offset: number;
  readonly database: number;
}

export function formatMark({ id, offset, database }: FeedMark): string {
  return `${id}:${offset}:${database}`;
}

/** Returns undefined for any other text, such as the empty mark of a new source. */
export function parseMark(text: string): FeedMark | undefined {
  const match = /^(.+):(\d{1,16}):(\d{1,10})$/.exec(text);
  if (match === null) return undefined;
  return { id: match[1]!, offset: Number(match[2]), database: Number(match[3]) };
}

export function isReplicationId(id: string): boolean {
  return /^[0-9a-f]{40}$/.test(id);
}
