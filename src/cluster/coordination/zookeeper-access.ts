/**
 * The logins of a cluster at ZooKeeper, and the access lists of its documents.
 *
 * A process logs in with `zookeeper-auth`, if it has that, and with one login for each cluster secret that it accepts:
 *
 *     dkv-secret-<fingerprint>:<HMAC-SHA-256 of a label, keyed by the secret>
 *
 * ZooKeeper gets a login in clear, so that must not be the secret itself. A document admits each of these logins. Nodes that are
 * one round of a rotation apart have a secret in common, so each can read what the other has protected.
 */
import { createHmac } from "node:crypto";
import type zookeeper from "node-zookeeper-client";
import { fingerprintOf } from "../../base/secrets.ts";

const SECRET_USER = "dkv-secret-";
/** The lowest bit of a permission. */
const MAY_READ = 1;

export type AccessList = readonly zookeeper.Acl[];

/** `auth` and a secret may be empty, and then give no login. */
export function loginsOf(auth: string, secrets: readonly string[]): string[] {
  const derived = secrets.filter(Boolean).map((secret) => {
    const password = createHmac("sha256", secret).update("dkv zookeeper login").digest("hex");
    return `${SECRET_USER}${fingerprintOf(secret)}:${password}`;
  });
  return auth === "" ? derived : [auth, ...derived];
}

const userOf = (login: string) => login.slice(0, login.indexOf(":"));

const isOpenEntry = ({ id, permission }: zookeeper.Acl) =>
  id.scheme === "world" && permission > MAY_READ;

/** Returns true if a process without a login can change the document. */
export const isOpen = (access: AccessList) => access.some(isOpenEntry);

/** Returns the entries that admit one of the logins. */
export function entriesOf(access: AccessList, logins: readonly string[]): AccessList {
  const users = logins.map(userOf);
  return access.filter(({ id }) => id.scheme === "digest" && users.includes(userOf(id.id)));
}

/**
 * Returns the list with the entries `own`, and without those of other secrets and of everyone. An operator's entries stay.
 * Returns undefined if the list is like that already.
 */
export function protectedList(access: AccessList, own: AccessList): AccessList | undefined {
  const isIn = (list: AccessList, { id }: zookeeper.Acl) =>
    list.some((entry) => entry.id.id === id.id);
  const isFormer = (entry: zookeeper.Acl) =>
    entry.id.id.startsWith(SECRET_USER) && !isIn(own, entry);
  const kept = access.filter((entry) => !isOpenEntry(entry) && !isFormer(entry));
  const added = own.filter((entry) => !isIn(kept, entry));
  return kept.length === access.length && added.length === 0 ? undefined : [...kept, ...added];
}
