/** Strings with one character per byte, which keep arbitrary bytes apart. */

/** Returns the bytes of the UTF-8 form of `text`. */
export function toBytes(text: string): string {
  return Buffer.from(text, "utf8").toString("latin1");
}

/** Only ASCII letters have a case, as in Redis. */
export function lowerCase(text: string): string {
  return text.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
}
