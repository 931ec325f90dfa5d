/** The error that ends an export for a reason that its user can change. */

const SHOWN_BYTES_MAX = 200;

export class ExportError extends Error {
  override readonly name = "ExportError";
}

/** A key as a message shows it. */
export function describeKey(key: Buffer, database: number): string {
  const shown = JSON.stringify(key.toString("utf8", 0, SHOWN_BYTES_MAX));
  return `key ${shown}${key.length > SHOWN_BYTES_MAX ? "…" : ""} of database ${database}`;
}
