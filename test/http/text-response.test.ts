/** The HTTP status of error replies. */
import { expect, test } from "bun:test";
import { errorResponse } from "../../src/http/text-response.ts";

test("a request that a long script has kept out may be repeated", () => {
  const { status, headers } = errorResponse("BUSY Redis is busy running a script.");
  expect([status, headers.get("retry-after")]).toEqual([503, "1"]);
});
