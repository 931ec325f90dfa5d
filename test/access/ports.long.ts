/** Each port and HTTP route against each protection, at a standalone server, a node and a gateway. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { DIRECTIVE_NAMES } from "../../src/config/directives.ts";
import { ROUTES } from "../../src/console/api/routes.ts";
import { HTTP_ROUTES } from "../../src/http/http-port.ts";
import { UNSHARE, whyNotIsolated } from "../chaos/isolation.ts";
import { removeCertificates } from "../support/certificates.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";
import type { AccessOutcome } from "./attempts.ts";
import { PORT_ATTEMPTS, ROUTE_ATTEMPTS } from "./doors.ts";
import { PROTECTIONS } from "./protections.ts";

const MISSING = whyNotIsolated() || whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: each port against each protection: ${MISSING}`);

afterAll(removeCertificates);

test("each port of the directives and each route of the HTTP port has an attempt", () => {
  const ports = DIRECTIVE_NAMES.filter(
    (name) => /(^|-)port$|socket$/.test(name) && !name.includes("announce"),
  );
  expect([...Object.keys(PORT_ATTEMPTS), "http-port"].sort()).toEqual(ports.sort());
  expect(Object.keys(ROUTE_ATTEMPTS).sort()).toEqual(HTTP_ROUTES.toSorted());
});

describe.skipIf(MISSING !== "")("only the expected callers get through", () => {
  let outcomes: AccessOutcome[];

  beforeAll(async () => {
    const child = Bun.spawn([...UNSHARE, process.execPath, join(import.meta.dir, "attempts.ts")], {
      timeout: 500_000,
      killSignal: "SIGKILL",
      stderr: "inherit",
    });
    const text = await child.stdout.text();
    expect(await child.exited).toBe(0);
    outcomes = JSON.parse(text);
  }, 600_000);

  for (const [protection, { callers }] of Object.entries(PROTECTIONS))
    for (const kind of ["standalone", "node", "gateway"] as const)
      test(`${kind}: ${protection}`, () => {
        for (const [caller, { passes }] of Object.entries(callers)) {
          const seen = outcomes.find(
            (each) =>
              each.kind === kind && each.protection === protection && each.caller === caller,
          )!;
          // Only a node has a Sentinel port and peer ports.
          const expected = passes.filter((door) => kind === "node" || !/sentinel|peer/.test(door));
          expect(seen.passes.toSorted(), caller).toEqual(expected.toSorted());
          if (passes.includes("/console/")) expect(seen.calls, caller).toEqual(Object.keys(ROUTES));
          // A caller that is logged in gets the calls, which then check each command.
          else if (!passes.includes("/") || !["users", "disabled commands"].includes(protection))
            expect(seen.calls, caller).toEqual([]);
        }
      });
});
