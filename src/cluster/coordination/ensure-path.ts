/** Makes sure that a folder of the Coordinator exists. */
import { type Coordinator, parentOf, type WriteOutcome } from "./coordinator.ts";

/** Creates `path` and what is missing above it, durable and empty; `ok` also when all of it was there. */
export async function ensurePath(coordinator: Coordinator, path: string): Promise<WriteOutcome> {
  const outcome = await coordinator.create(path, new Uint8Array(0), "durable");
  if (outcome.kind !== "conflict") return outcome;
  if (outcome.cause === "exists") return { kind: "ok", version: 0 };
  const above = await ensurePath(coordinator, parentOf(path));
  if (above.kind !== "ok") return above;
  const again = await coordinator.create(path, new Uint8Array(0), "durable");
  // Somebody else may have made it meanwhile.
  const exists = again.kind === "conflict" && again.cause === "exists";
  return exists ? { kind: "ok", version: 0 } : again;
}
