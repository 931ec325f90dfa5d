/**
 * The keys of a role, from AWS's own chain of sources: its variables and profiles, a web identity (EKS), a container's endpoint (ECS,
 * EKS Pod Identity), and last the metadata service of an EC2 instance. The library reads the process's environment, and renews
 * the keys before they expire. It is loaded at the first request, so a process without `backup-s3-role` asks none of these.
 */
import { areKeysPrintable, type S3Keys } from "./s3-keys.ts";

/** The library has no time limit for STS by itself. */
const STS_LIMITS = { connectionTimeout: 5000, socketTimeout: 10_000 };
const REASON_LENGTH_MAX = 300;

export class S3Role {
  readonly #region: string;
  readonly #warn: (text: string) => void;
  #chain: Promise<() => Promise<S3Keys>> | undefined = undefined;

  /** `region` chooses the endpoint of STS. */
  constructor(region: string, warn: (text: string) => void) {
    this.#region = region;
    this.#warn = warn;
  }

  /** Returns the keys, or the reason why there are none. The caller limits the time. */
  async keys(): Promise<S3Keys | string> {
    try {
      this.#chain ??= this.#load();
      const keys = await (await this.#chain)();
      return areKeysPrintable(keys) ? keys : "its keys have a space or a special character";
    } catch (error) {
      return reasonOf(error instanceof Error ? error.message : String(error));
    }
  }

  /** Drops the cached keys, and a lookup that hangs. The next call begins with the first source again. */
  forget(): void {
    this.#chain = undefined;
  }

  async #load(): Promise<() => Promise<S3Keys>> {
    const { defaultProvider } = await import("@aws-sdk/credential-provider-node");
    const ignore = (): void => undefined;
    return defaultProvider({
      ignoreCache: true,
      clientConfig: { region: this.#region, requestHandler: STS_LIMITS },
      logger: {
        debug: ignore,
        info: ignore,
        error: ignore,
        warn: (text) => this.#warn(`the role for S3: ${reasonOf(String(text))}`),
      },
    });
  }
}

/** Returns one line. A parser's error may quote the keys that it was reading, so its words are left out. */
function reasonOf(message: string): string {
  return message
    .replace(/(JSON Parse error|SyntaxError).*/s, "the reply is not JSON")
    .replace(/[^!-~]+/g, " ")
    .slice(0, REASON_LENGTH_MAX)
    .replace(/[. ]+$/, "");
}
