/** The route `overview` and INFO summary, on a server by itself. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { Overview } from "../../src/console/api/overview-answer.ts";
import { HttpServer } from "../http/http-server.ts";
import { askAll } from "../support/dkv-cluster.ts";
import { ConsoleCalls } from "./calls.ts";

let server: HttpServer;

const ask = (...lines: string[]) =>
  askAll(
    server.port,
    lines.map((line) => line.split(" ")),
  );

beforeAll(async () => {
  server = await HttpServer.start("--appendfsync", "no");
});
afterAll(() => server?.stop());

test("INFO summary counts commands without those that watch, and is no part of INFO all", async () => {
  const [, , , summary, all] = await ask("SET a 1", "ROLE", "INFO", "INFO summary", "INFO all");
  expect(summary).toContain("\r\nwork_commands:1\r\n");
  expect(summary).toMatch(/\r\ndisk_free_bytes:[1-9]/);
  expect(all).not.toContain("work_commands");
});

test("a user without INFO gets none of the figures that another user's page has just fetched", async () => {
  await ask("SET a 1", "ACL SETUSER reader on >secret +@read ~*");
  const whole = await new ConsoleCalls(server.httpPort).call<Overview>("overview");
  expect(whole).toMatchObject({ mode: "single", lacks: [], nodes: [{ figures: { keys: 1 } }] });
  const part = await new ConsoleCalls(server.httpPort, "reader:secret").call<Overview>("overview");
  expect(part).toMatchObject({ lacks: ["info"], events: [], nodes: [{ health: "up" }] });
  expect(part.nodes[0]!.figures).toBeUndefined();
});

test("a page gets a short answer while nothing is new, and a whole one when its user's rights change", async () => {
  await ask("ACL SETUSER growing on >secret");
  const calls = new ConsoleCalls(server.httpPort, "growing:secret");
  const { stamp } = await calls.call<Overview>("overview");
  expect(await calls.call("overview", { stamp })).not.toHaveProperty("nodes");
  await ask("ACL SETUSER growing +info");
  const grown = await calls.call<Overview>("overview", { stamp });
  expect(grown.lacks).toEqual([]);
  await ask("ACL SETUSER growing -info");
  expect(await calls.call("overview", { stamp: grown.stamp })).toMatchObject({ lacks: ["info"] });
});

test("a server whose INFO is renamed shows no figures", async () => {
  const hiding = await HttpServer.start("--rename-command", "INFO", "hidden");
  try {
    const answer = await new ConsoleCalls(hiding.httpPort).call("overview");
    expect(answer).toMatchObject({ lacks: ["info"] });
  } finally {
    await hiding.stop();
  }
});
