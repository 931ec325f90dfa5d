/**
 * The secrets that change while a node runs. Each has a second directive, `<name>-also`, whose value is accepted as well:
 *
 *                      name    name-also
 *     accept both      old     new
 *     use the new      new     old
 *     drop the old     new
 *
 * Nodes that are at most one round apart accept each other's first secret.
 */
import { createHmac } from "node:crypto";

export const FIRST_SECRETS = ["requirepass", "sentinel-password", "cluster-secret"] as const;
type FirstSecret = (typeof FIRST_SECRETS)[number];
export const SECRET_NAMES = FIRST_SECRETS.flatMap((name) => [name, `${name}-also` as const]);
export type SecretName = (typeof SECRET_NAMES)[number];

export interface SecretSettings {
  get(name: SecretName): string;
}

const FINGERPRINT_DIGITS = 8;

/** Returns the first secret, and then the second if there is one. Empty: no secret is asked for. */
export function acceptedSecrets(config: SecretSettings, name: FirstSecret): string[] {
  const first = config.get(name);
  const second = config.get(`${name}-also`);
  if (first === "") return [];
  return second === "" || second === first ? [first] : [first, second];
}

/** Returns enough to tell two secrets apart, and too little to log in with. Empty for no secret. */
export function fingerprintOf(secret: string): string {
  if (secret === "") return "";
  return createHmac("sha256", secret)
    .update("dkv fingerprint")
    .digest("hex")
    .slice(0, FINGERPRINT_DIGITS);
}
