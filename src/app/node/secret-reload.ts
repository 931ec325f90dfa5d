/**
 * Reads the passwords and the cluster's secret again at SIGHUP: all of them, or none. No connection ends.
 *
 * Log rotation sends SIGHUP, too. So a password of CONFIG SET stays until the sources get another one than they had.
 */
import { readTextFile } from "../../base/disk/text-file.ts";
import { StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { FIRST_SECRETS, SECRET_NAMES, type SecretName } from "../../base/secrets.ts";
import { Config, type ConfigSources, comesFromPipe, isPipe } from "../../config/config.ts";
import type { Users } from "../../execution/access/users.ts";
import { secretOf } from "../shared/cluster-secret.ts";

type Secrets = Record<SecretName, string>;

const secretsIn = (config: Config) =>
  Object.fromEntries(SECRET_NAMES.map((name) => [name, config.get(name)])) as Secrets;

/** The wrong line itself may be a secret that has lost its name. */
function reasonOf({ message }: StartupError): string {
  const place = /^Reading the configuration, at (.*)$/m.exec(message)?.[1];
  return place === undefined ? message : `${place} is not valid`;
}

export class SecretReload {
  readonly #config: Config;
  readonly #sources: ConfigSources;
  readonly #logger: Logger;
  /** Undefined while the node starts. */
  #users: Users | undefined = undefined;
  #isDue = false;

  constructor(config: Config, sources: ConfigSources, logger: Logger) {
    this.#config = config;
    this.#sources = sources;
    this.#logger = logger;
  }

  /** Called once the node has started. A signal that came before takes effect now. */
  begin(users: Users): void {
    this.#users = users;
    if (this.#isDue) this.reload();
  }

  reload(): void {
    this.#isDue = this.#users === undefined;
    if (this.#isDue) return;
    try {
      const secrets = this.#read();
      if (secrets !== undefined) this.#take(secrets);
    } catch (error) {
      if (!(error instanceof StartupError)) throw error;
      this.#logger.warn(
        { reason: reasonOf(error) },
        "the secrets stay as they were: correct the configuration, and reload again",
      );
    }
  }

  /** Returns undefined if the sources cannot be read twice. Throws StartupError. */
  #read(): Secrets | undefined {
    const fresh = comesFromPipe(this.#sources) ? undefined : Config.load(this.#sources);
    if (fresh === undefined || isPipe(fresh.get("cluster-secret-file"))) {
      this.#logger.info({}, "the secrets stay as they were, since they came from a pipe");
      return undefined;
    }
    if (!this.#config.get("cluster-enabled")) return secretsIn(fresh);
    const secret = secretOf(fresh, { readText: readTextFile });
    return { ...secretsIn(fresh), "cluster-secret": secret };
  }

  /** Throws StartupError. */
  #take(secrets: Secrets): void {
    const config = this.#config;
    const before = { ...secretsIn(config), requirepass: config.getOfSources("requirepass") };
    // An empty or half-written file must not open a port.
    const lost = FIRST_SECRETS.find((name) => before[name] !== "" && secrets[name] === "");
    if (lost !== undefined)
      throw new StartupError(`${lost} is missing now, and only a restart removes it`);
    const changed = SECRET_NAMES.filter((name) => secrets[name] !== before[name]);
    if (changed.length === 0) return;
    config.renew(Object.fromEntries(changed.map((name) => [name, secrets[name]])));
    this.#logger.info({ directives: changed.join(" ") }, "secrets loaded");
    if (changed.some((name) => name.startsWith("requirepass"))) this.#users!.edits?.onReloaded();
  }
}
