/**
 * The document /loaded-users: which configurations of users the cluster has loaded. With it an edit that all nodes have is applied
 * once, and not again by a node that restarts later, after commands have changed the same users.
 *
 *     {"version":1798311600000,"lines":[["app","<digest>"],…],"loads":[["<digest>",1798311600000],…]}
 *
 * Only starts, SIGHUP and the commands for those files read it. A cluster works without it, so a damaged one counts as missing.
 */
import { z } from "zod";
import { type Coordinator, DOCUMENT_BYTES_MAX } from "../coordination/coordinator.ts";
import { LOADED_USERS_PATH } from "../coordination/paths.ts";
import { CONTENDED, readFresh, UNREACHABLE } from "./write-users.ts";

const LOADS_MAX = 128;

const schema = z.object({
  /** Grows with each load. It begins at the wall clock, so it also grows if the document is lost and made again. */
  version: z.int(),
  /** The digests of the users' lines that were loaded last. Missing if they do not fit. */
  lines: z.array(z.tuple([z.string(), z.string()])).optional(),
  /** The digests of whole lists of users or of passwords, oldest first. Each has the version of its last load, or 0 if a node only had it. */
  loads: z.array(z.tuple([z.string(), z.int()])),
});

export type LoadedUsers = z.infer<typeof schema>;

function parse(data: Uint8Array): LoadedUsers | undefined {
  try {
    return schema.parse(JSON.parse(Buffer.from(data).toString("utf8")));
  } catch {
    return undefined;
  }
}

/** Stores what `change` makes of the document, and returns that. Throws UNREACHABLE or CONTENDED, and then has to be repeated. */
export async function changeLoadedUsers(
  coordinator: Coordinator,
  change: (loaded: LoadedUsers | undefined) => Promise<LoadedUsers>,
): Promise<LoadedUsers> {
  const stored = await readFresh(coordinator, LOADED_USERS_PATH);
  const before = stored && parse(stored.data);
  const changed = await change(before);
  const next = { ...changed, loads: changed.loads.slice(-LOADS_MAX) };
  if (Buffer.byteLength(JSON.stringify(next)) > DOCUMENT_BYTES_MAX) delete next.lines;
  if (Bun.deepEquals(before, next)) return next;
  const data = Buffer.from(JSON.stringify(next));
  const { kind } = await (stored === undefined
    ? coordinator.create(LOADED_USERS_PATH, data, "durable")
    : coordinator.write(LOADED_USERS_PATH, data, stored.version));
  if (kind === "ok") return next;
  throw kind === "conflict" ? CONTENDED : UNREACHABLE;
}
