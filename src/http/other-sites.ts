/**
 * Keeps the pages of other sites out of the whole HTTP port. A browser sends their requests with the user's network address, and
 * with Basic credentials that it remembers, so a password does not help.
 *
 *     a page tries to               it is stopped by
 *     write, by a form or fetch()   refuseOtherSite()
 *     load or frame an answer       GUARD_HEADERS
 *     read, under a name of its own the check of the Host in access.ts
 *
 * /metrics and /cluster have no check of the Host: scrapers use names, and such a page's GET looks like theirs.
 * Programs send neither Origin nor Sec-Fetch-Site, and pass.
 */
import { textResponse } from "./text-response.ts";

/** Only the console's page has any use for the sources that this allows. */
const POLICY = [
  "default-src 'none'",
  ...["script", "style", "img", "connect"].map((kind) => `${kind}-src 'self'`),
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
];

export const GUARD_HEADERS = {
  "content-security-policy": POLICY.join("; "),
  "x-frame-options": "DENY",
  "x-content-type-options": "nosniff",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "cache-control": "no-store",
};

function isOfOtherSite(headers: Headers): boolean {
  const site = headers.get("sec-fetch-site");
  if (site !== null) return site !== "same-origin";
  // Over plain HTTP, browsers send Sec-Fetch-Site only to localhost.
  const origin = headers.get("origin");
  // A proxy may have changed the Host. Another site cannot add the console's header: this port grants no preflight.
  if (origin === null || headers.has("x-dkv-console")) return false;
  return origin.replace(/^https?:\/\//, "") !== headers.get("host")?.toLowerCase();
}

/** Returns the response for a request that may change something, if a page of another site has made it. */
export function refuseOtherSite({ method, headers }: Request): Response | undefined {
  if (method === "GET" || method === "HEAD" || !isOfOtherSite(headers)) return undefined;
  return textResponse(
    403,
    "DENIED a page of another site may not write here: send the request from a program, without Origin and Sec-Fetch-Site",
  );
}
