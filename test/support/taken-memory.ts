/** Lets a test have the memory of a server, so that clients wait for it. */

import type { HolderKind, MemoryAccount } from "../../src/base/memory/memory-account.ts";
import { askAll } from "./dkv-cluster.ts";

/** Takes the overdraft of `kind`, and the pool but for `leftBytes`. Returns the function that gives them back. */
export function takeMemory(account: MemoryAccount, leftBytes = 0, kind: HolderKind = "client") {
  const holders = [account.poolBytes - leftBytes - account.heldBytes, account.holderBytesMax].map(
    (bytes) => {
      const holder = { kind, heldBytes: 0 };
      if (!account.tryTake(holder, bytes)) throw new Error("the account is not at rest");
      return holder;
    },
  );
  return (): void => {
    for (const holder of holders) account.give(holder, holder.heldBytes);
  };
}

/** Returns the numbers of a server's INFO by their names. */
export async function infoNumbers(port: number): Promise<Record<string, number>> {
  const [text] = await askAll(port, [["INFO", "clients", "dkv"]]);
  const fields = `${text}`.matchAll(/^(\w+):(\d+)\r$/gm);
  return Object.fromEntries(fields.map(([, name, digits]) => [name, Number(digits)]));
}
