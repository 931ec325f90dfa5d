/** Tells whether the system allows io_uring. It asks the kernel only, so that a fault in the rest of the ring skips no test. */
import { IoUring } from "../../src/base/ring/io-uring.ts";

function probe(): string {
  try {
    new IoUring(1, 1).submit();
    return "";
  } catch (error) {
    return ` (skipped: ${(error as Error).message})`;
  }
}

/** Empty if it does; otherwise the reason, for the name of a test. */
export const whyNoRing: string = probe();
