/**
 * Reads the head of a request of HTTP/1.0 or 1.1 (RFC 9112). A head that a proxy might read in another way is refused: a bare LF,
 * a folded line, a space before a colon, two lengths.
 *
 * The path is resolved as a browser would, but keeps every byte: `/../` is resolved, while `\`, `#` and bytes beyond ASCII are
 * percent-encoded.
 */
import { METHODS } from "node:http";
import { textResponse } from "../text-response.ts";

export interface RequestHead {
  readonly method: string;
  /** Path and query. */
  readonly target: string;
  readonly headers: Headers;
  /** Undefined for a body in chunks. No route reads such a body, and the connection ends after the answer. */
  readonly bodyBytes: number | undefined;
  readonly isLast: boolean;
  readonly expectsContinue: boolean;
}

const REQUEST_LINE =
  /^([A-Z-]+) ([Hh][Tt][Tt][Pp][Ss]?:\/\/[!-.0-~]*)?(\/[!-\xff]*)? HTTP\/1\.([01])$/;
const START_OF_REQUEST_LINE = /^(?:[A-Z-]+ |[A-Z-]*$|\r$)/;
const FIELD = /^([\w!#$%&'*+.^`|~-]+):([\t -\xff]*)$/;
const BARE_LF = /(?<!\r)\n/;
/** Some clients send an empty line after a body. */
const EMPTY_FIRST_LINE = /^\r\n/;
const NOT_HTTP = "ERR this is no request of HTTP/1.1: check the port, and http or https in the URL";
const CHANGED_BY_URL = /[\\#\x7f-\xff]/g;
/** The runtime's Request would take any other method for GET. */
const KNOWN_METHODS = new Set([...METHODS, "MKADDRESSBOOK"]);

const percentEncode = (character: string): string =>
  `%${character.charCodeAt(0).toString(16).toUpperCase()}`;

/**
 * Returns the response for the start of a head that no further input can make valid. A client of TLS or RESP sends no empty line,
 * and would otherwise wait for its timeout.
 */
export function refuseStartOfHead(text: string): Response | undefined {
  if (BARE_LF.test(text))
    return textResponse(400, "ERR the lines of a request have to end with CR LF");
  const [first, next] = text.replace(EMPTY_FIRST_LINE, "").split("\r\n", 2);
  const expected = next === undefined ? START_OF_REQUEST_LINE : REQUEST_LINE;
  return expected.test(first!) ? undefined : textResponse(400, NOT_HTTP);
}

/** Returns the head, or the response that refuses it. `text` has one character per byte, and ends before the empty line. */
export function parseHead(text: string): RequestHead | Response {
  const [first, ...fields] = text.replace(EMPTY_FIRST_LINE, "").split("\r\n");
  const [, method, origin, path, minor] = REQUEST_LINE.exec(first!) ?? [];
  if (method === undefined || (origin ?? path) === undefined) return textResponse(400, NOT_HTTP);
  const headers = new Headers();
  for (const field of fields) {
    const [, name, value] = FIELD.exec(field) ?? [];
    if (name === undefined)
      return textResponse(400, "ERR a header is not valid: write each as one line, Name: value");
    headers.append(name, value!);
  }
  if (!KNOWN_METHODS.has(method))
    return textResponse(501, "ERR no such method: use GET, PUT or DELETE");
  const isOld = minor === "0";
  if (!isOld && !headers.has("host")) return textResponse(400, "ERR the request needs a Host");
  const length = headers.get("content-length");
  const isChunked = headers.has("transfer-encoding");
  if (length !== null && (isChunked || !/^\d{1,15}$/.test(length)))
    return textResponse(400, "ERR give one Content-Length in digits, and no Transfer-Encoding");
  return {
    method,
    target: (path ?? "/").replace(CHANGED_BY_URL, percentEncode),
    headers,
    bodyBytes: isChunked ? undefined : Number(length),
    isLast: isOld || isChunked || /\bclose\b/i.test(headers.get("connection") ?? ""),
    expectsContinue: !isOld && headers.get("expect")?.toLowerCase() === "100-continue",
  };
}
