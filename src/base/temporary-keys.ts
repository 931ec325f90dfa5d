/** An import builds a large value under a temporary name, and then publishes it. The tool and the server both know such names. */

export const TEMPORARY_PREFIX = "dkv-import:";

export const isTemporaryKey = (key: Buffer): boolean =>
  key.toString("latin1").startsWith(`${TEMPORARY_PREFIX}{`);
