/** Chooses what serves the clients' sockets: the directive `multiplexing-api`. */
import { StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { SocketRing } from "../../base/ring/socket-ring.ts";
import { RingError } from "../../base/ring/system-calls.ts";
import type { Config } from "../../config/config.ts";

const SHORTAGE =
  "the kernel has no memory for io_uring, and clients wait: free some memory, or set multiplexing-api epoll";

/** Returns undefined if the runtime serves the sockets. Throws StartupError if io_uring is demanded and cannot be used. */
export function openRing(config: Config, logger: Logger): SocketRing | undefined {
  const wanted = config.get("multiplexing-api");
  if (wanted === "epoll") return undefined;
  try {
    return new SocketRing((reason) => logger.warn({ reason }, SHORTAGE));
  } catch (cause) {
    if (!(cause instanceof RingError)) throw cause;
    if (wanted === "io_uring")
      throw new StartupError(
        `cannot use io_uring: ${cause.message}. It needs Linux 6.1, and a container or kernel.io_uring_disabled may forbid it. Allow it, or set multiplexing-api auto`,
        { cause },
      );
    logger.info({ reason: cause.message }, "io_uring is not available: serving clients without it");
    return undefined;
  }
}
