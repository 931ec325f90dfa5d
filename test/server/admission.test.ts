import { expect, test } from "bun:test";
import type { Host } from "../../src/base/host.ts";
import { createLogger } from "../../src/base/logger.ts";
import { Config } from "../../src/config/config.ts";
import { NO_LEASE } from "../../src/execution/access/users.ts";
import { ClientRegistry } from "../../src/execution/client-registry.ts";
import { ConnectionAdmission, MAX_CLIENTS_REPLY } from "../../src/server/admission.ts";

test("connections of another port take from the files for clients", () => {
  const admission = new ConnectionAdmission({
    config: Config.load({ argv: [], environment: {} }),
    host: { openFilesMax: 4 } as Host,
    clients: new ClientRegistry(),
    users: { isProtected: true, lease: NO_LEASE },
    logger: createLogger({ level: "nothing", file: "" }),
  });
  expect([admission.takeFile(), admission.takeFile(), admission.takeFile()]).toEqual([
    true,
    true,
    false,
  ]);
  expect(admission.refusalOf("127.0.0.1")).toBe(MAX_CLIENTS_REPLY);
  admission.returnFile();
  expect(admission.refusalOf("127.0.0.1")).toBeUndefined();
});
