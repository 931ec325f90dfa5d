/**
 * /given-up/<set id>: the epoch, in decimal digits, in which an operator has last given up writes of the set. A node whose log
 * ends in that epoch or before may drop committed frames that the set lacks (start/forked-log.ts). Without the
 * document such a node keeps its data.
 */
import type { Coordinator, Operation } from "./coordinator.ts";
import { ensurePath } from "./ensure-path.ts";
import { GIVEN_UP_PATH, givenUpPath } from "./paths.ts";

/** Returns -1 if no writes were given up; undefined if the coordinator cannot be asked now. */
export async function readGivenUpEpoch(
  coordinator: Coordinator,
  setId: string,
): Promise<number | undefined> {
  const read = await coordinator.read(givenUpPath(setId), { fresh: true });
  if (read.kind === "unavailable") return undefined;
  const text = read.kind === "ok" ? Buffer.from(read.data).toString("latin1") : "";
  return /^\d+$/.test(text) ? Number(text) : -1;
}

/** Returns the operation for the multi that gives up writes; undefined if the coordinator cannot be asked now. */
export async function noteOfGivingUp(
  coordinator: Coordinator,
  { id, epoch }: { readonly id: string; readonly epoch: number },
): Promise<Operation | undefined> {
  if ((await ensurePath(coordinator, GIVEN_UP_PATH)).kind !== "ok") return undefined;
  const path = givenUpPath(id);
  const data = Buffer.from(`${epoch}`);
  const read = await coordinator.read(path);
  if (read.kind === "unavailable") return undefined;
  if (read.kind === "missing") return { kind: "create", path, data, lifetime: "durable" };
  return { kind: "write", path, data, version: read.version };
}
