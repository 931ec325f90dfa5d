/**
 * Ties a cluster's documents to its secret.
 *
 *     /secret    <fingerprint>,<fingerprint>              the secrets in force. An empty fingerprint stands for no secret
 *                <node id> <fingerprint>,<fingerprint>    a line for each running node, with those that it accepts
 *
 * A node that has none of the secrets in force does not join, also if `zookeeper-auth` or a certificate admits it to ZooKeeper.
 *
 * Each node brings `/secret` and all access lists (zookeeper-access.ts) up to date: at its start, when its secrets change, and
 * after a recovery. So it also covers the documents that it has created with an earlier list. While a running node has no secret
 * in common with it, it changes only its own line: it would lock that node out.
 *
 * A cluster has no `/secret` after an upgrade from 0.14.0, a restore or a recovery. Only a node that is linked with its set
 * makes one, since a node with a mistyped secret would lock the others out.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import { StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { fingerprintOf } from "../../base/secrets.ts";
import type { Coordinator, Operation, ReadOutcome } from "./coordinator.ts";
import { PRESENCE_PATH, SECRET_PATH } from "./paths.ts";

const LOOK_MS = 500;
/** A gateway dials again within a second, so by then a node that has just started knows all of them. */
const LOOKS_BEFORE_CLOSING = 8;

const OTHER_SECRET =
  "the cluster at this ZooKeeper path has another cluster-secret. Give this node the cluster's, or another path in the directive zookeeper. To change the secret, give the former one as cluster-secret-also";
const ROUNDS_APART =
  "a running node has no cluster-secret in common with this one, so no new link between them is possible, and ZooKeeper still takes both secrets. Take each round of the change on all nodes before the next one";
const CLOSED = "the cluster's documents in ZooKeeper now need a login";

const fingerprintsOf = (secrets: readonly string[]) => secrets.map(fingerprintOf);
const overlap = (some: readonly string[], others: readonly string[]) =>
  some.some((each) => others.includes(each));

interface SecretDocument {
  readonly inForce: readonly string[];
  /** By node id. */
  readonly accepted: ReadonlyMap<string, readonly string[]>;
}

function parse(data: Uint8Array): SecretDocument {
  const [first, ...others] = Buffer.from(data).toString().split("\n");
  const lines = others.map((line) => line.split(" "));
  return {
    inForce: first!.split(","),
    accepted: new Map(lines.map(([nodeId, list = ""]) => [nodeId!, list.split(",")])),
  };
}

function operationsFor(stored: ReadOutcome, { inForce, accepted }: SecretDocument): Operation[] {
  const lines = [...accepted].map(([nodeId, list]) => `${nodeId} ${list.toSorted()}`);
  const data = Buffer.from([inForce.toSorted(), ...lines.sort()].join("\n"));
  if (stored.kind !== "ok")
    return [{ kind: "create", path: SECRET_PATH, data, lifetime: "durable" }];
  if (data.equals(stored.data)) return [];
  return [{ kind: "write", path: SECRET_PATH, data, version: stored.version }];
}

/** `secrets` has an empty string if the node accepts links without a secret. Throws StartupError if `/secret` has none of them. */
export function requireSecret(stored: ReadOutcome, secrets: readonly string[]): void {
  if (stored.kind === "ok" && !overlap(parse(stored.data).inForce, fingerprintsOf(secrets)))
    throw new StartupError(OTHER_SECRET);
}

/** Returns the operations that make `/secret` show the secrets. A cluster without a secret gets no such document. */
export function secretOperations(stored: ReadOutcome, secrets: readonly string[]): Operation[] {
  if (!secrets.some(Boolean)) return [];
  return operationsFor(stored, { inForce: fingerprintsOf(secrets), accepted: new Map() });
}

export interface SecretKeeperOptions {
  /** Its requests fail while the ensemble lacks the cluster. */
  readonly coordinator: Coordinator;
  readonly protect: NonNullable<Coordinator["protect"]>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly nodeId: string;
  /** As for requireSecret. */
  secrets(): readonly string[];
  /** Returns true if this node serves as a writer, or hears one. */
  isLinked(): boolean;
  /** Returns true if a node or a gateway may have no login, since its version is too old. */
  hasOlder(): boolean;
  onFatal(error: Error): void;
}

export class SecretKeeper {
  readonly #options: SecretKeeperOptions;
  readonly #ticker: Timer;
  /** The fingerprints at the last look. */
  #current: readonly string[] = [];
  /** Also those from which a rotation has led to them. `/secret` has such a one if ZooKeeper was away meanwhile. */
  #lineage: readonly string[] = [];
  #looksWithoutOlder = 0;
  /** Describes the state that ZooKeeper has; empty if that is not known. */
  #done = "";
  #isWorking = false;
  #isApart = false;

  constructor(options: SecretKeeperOptions) {
    this.#options = options;
    options.coordinator.onSession(({ state }) => {
      if (state === "expired") this.#done = "";
    });
    this.#ticker = options.clock.every(LOOK_MS, () => {
      this.#looksWithoutOlder = options.hasOlder() ? 0 : this.#looksWithoutOlder + 1;
      this.look();
    });
    this.look();
  }

  /** Also called when the secrets have changed. */
  look(): void {
    const secrets = this.#options.secrets();
    const current = fingerprintsOf(secrets);
    const former = overlap(this.#current, current) ? this.#lineage : [];
    this.#current = current;
    this.#lineage = [...new Set([...former, ...current])];
    const isOptional = secrets.length > 1 && secrets.includes("");
    const mayClose = !isOptional && this.#looksWithoutOlder >= LOOKS_BEFORE_CLOSING;
    const wanted = `${current.join()} ${mayClose}`;
    if (this.#isWorking || wanted === this.#done) return;
    this.#isWorking = true;
    this.#update(secrets, mayClose).then((isDone) => {
      this.#isWorking = false;
      this.#done = isDone ? wanted : "";
    }, this.#options.onFatal);
  }

  stop(): void {
    this.#ticker.cancel();
  }

  /** Returns false if it has to be tried again. */
  async #update(secrets: readonly string[], mayClose: boolean): Promise<boolean> {
    const { coordinator, protect, isLinked, logger, nodeId } = this.#options;
    const stored = await coordinator.read(SECRET_PATH);
    if (stored.kind === "unavailable" || (stored.kind === "missing" && !isLinked())) return false;
    const own = fingerprintsOf(secrets);
    const before = stored.kind === "ok" ? parse(stored.data) : { inForce: own, accepted: [] };
    if (!overlap(before.inForce, this.#lineage)) {
      logger.error({}, OTHER_SECRET);
      return true;
    }
    const present = await coordinator.list(PRESENCE_PATH);
    if (present.kind === "unavailable") return false;
    const running = new Set(present.kind === "ok" ? present.names : []);
    const accepted = new Map([...before.accepted].filter(([id]) => running.has(id)));
    accepted.set(nodeId, own);
    const isApart = accepted.values().some((list) => !overlap(list, own));
    if (isApart && !this.#isApart) logger.error({}, ROUNDS_APART);
    this.#isApart = isApart;
    const outcome = isApart ? "kept" : await protect(mayClose);
    if (outcome === "closed") logger.info({}, CLOSED);
    if (outcome === "unavailable") return false;
    const inForce = isApart ? before.inForce : own;
    const operations = secrets.some(Boolean) ? operationsFor(stored, { inForce, accepted }) : [];
    const isStored = operations.length === 0 || (await coordinator.multi(operations)).kind === "ok";
    return isStored && !isApart;
  }
}
