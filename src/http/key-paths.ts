/**
 * Notices paths below /kv/ that the runtime has changed, so that they name another key. `request.url` is parsed as a browser
 * would, and the path as it was sent is not available:
 *
 *     sent           in request.url    noticed by
 *     a\b            a/b               the parameters of a route, which are cut from the path as it was sent
 *     caf<0xE9>      caf%EF%BF%BD      this spelling of U+FFFD, which replaces every byte that is not UTF-8
 *
 * A parameter is never empty, so a backslash after `//` is not noticed.
 */

const SEGMENTS_MAX = 32;
const REPLACEMENT = /%EF%BF%BD|\uFFFD/;
const BACKSLASH = /\\/g;
const KEPT_BACKSLASH = /\\|%5c/gi;

/** Routes that give the first segments of a key as parameters. */
export const KEY_ROUTES: readonly string[] = Array.from({ length: SEGMENTS_MAX }, (_, last) => {
  const names = Array.from({ length: last + 1 }, (_, index) => `:s${index}`);
  return `/kv/${names.join("/")}`;
}).flatMap((route) => [route, `${route}/*`]);

const count = (text: string, pattern: RegExp): number => text.match(pattern)?.length ?? 0;

/** Returns the error for a request whose key may not be the one that was sent; undefined if nothing shows that. */
export function whyAmbiguous(request: Request, encodedKey: string): string | undefined {
  // Most libraries spell a real U+FFFD this way, and 0.2.0 has stored both kinds of path under that key. So it can be read.
  const isRead = request.method === "GET" || request.method === "HEAD";
  if (!isRead && REPLACEMENT.test(encodedKey))
    return "ERR the path has bytes that are not UTF-8, or U+FFFD: percent-encode the bytes, and write U+FFFD in lower case, %ef%bf%bd";
  const { params = {} } = request as Partial<Bun.BunRequest>;
  if (count(Object.values(params).join(""), BACKSLASH) > count(encodedKey, KEPT_BACKSLASH))
    return "ERR the path has a backslash: write it as %5C";
  return undefined;
}
