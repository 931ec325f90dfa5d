/** Responses with one line of text. An error starts with its word in Redis, so that programs can read it, too. */

export const STOPPING = "LOADING the server is stopping";

export function textResponse(
  status: number,
  text: string,
  headers: Readonly<Record<string, string>> = {},
): Response {
  return new Response(`${text}\n`, {
    status,
    headers: { "content-type": "text/plain; charset=utf-8", ...headers },
  });
}

/** HTTP's status by the first word of an error reply. */
const STATUS_BY_WORD: Readonly<Record<string, number>> = {
  ERR: 400,
  WRONGTYPE: 409,
  NOAUTH: 401,
  DENIED: 403,
  NOPERM: 403,
  OOM: 507,
  MISCONF: 507,
  // These requests have certainly not been carried out, so they can be repeated.
  LOADING: 503,
  BUSY: 503,
  CLUSTERDOWN: 503,
  TRYAGAIN: 503,
  NOREPLICAS: 503,
  READONLY: 503,
  // This request may have been carried out.
  UNKNOWN: 504,
};
const RETRY_LATER = { "retry-after": "1" };

/** Returns the response for an error reply. `error` is its text without the type marker. */
export function errorResponse(error: string): Response {
  const status = STATUS_BY_WORD[error.split(" ", 1)[0]!] ?? 500;
  return textResponse(status, error, status === 503 ? RETRY_LATER : {});
}
