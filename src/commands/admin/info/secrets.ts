/** INFO secrets: fingerprints of the secrets and certificates that are in force, by which `cluster rotate` follows its rounds. */
import { fingerprintOf, SECRET_NAMES } from "../../../base/secrets.ts";
import { DEFAULT_USER } from "../../../execution/access/user.ts";
import type { Client } from "../../../execution/client.ts";
import type { ServerContext } from "../../../execution/handler.ts";
import { commandNamed } from "../../../execution/table/command-table.ts";
import type { InfoField } from "./text.ts";

/** A guess of a weak password can be tried on its fingerprint. So only a user that may read `requirepass` gets any field. */
export function secretFields({ config, users, tls }: ServerContext, { user }: Client): InfoField[] {
  if (!user.mayCall(commandNamed("config|get")!)) return [];
  return [
    ...SECRET_NAMES.map(
      (name): InfoField => [name.replaceAll("-", "_"), fingerprintOf(config.get(name))],
    ),
    ["default_user_stored", users.lines.has(DEFAULT_USER) ? 1 : 0],
    ["tls_serials", tls?.serials.join() ?? ""],
  ];
}
