import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { SystemClock } from "../../src/base/clock.ts";
import type { ConsoleNode } from "../../src/console/api/answers.ts";
import { Loading } from "../../src/execution/loading.ts";
import { CommandNames } from "../../src/execution/table/command-names.ts";
import { refuseStranger } from "../../src/http/access.ts";
import type { HttpPort } from "../../src/http/http-port.ts";
import { askAll } from "../support/dkv-cluster.ts";
import { StaticCluster } from "../support/static-cluster.ts";
import { ConsoleCalls, errorWith, openHttpPort } from "./calls.ts";

describe.each(["sharded", "plain"] as const)(
  "commands at a chosen node of a %s cluster",
  (mode) => {
    const isPlain = mode === "plain";
    let cluster: StaticCluster;
    let http: HttpPort;
    let calls: ConsoleCalls;
    /** The console is at the replica of the first set. */
    const own = () => cluster.nodesOf(0)[1]!;
    const writer = () => cluster.writer(isPlain ? 0 : 1);
    const keyAtWriter = (index = 0) => cluster.keyOf(writer().set, index);

    beforeAll(async () => {
      cluster = await StaticCluster.start({ mode, sets: isPlain ? [2] : [2, 1] });
      http = openHttpPort();
      calls = new ConsoleCalls(http.port);
      await expect(calls.call("session")).rejects.toThrow("503 LOADING");
      http.serve(own().server);
    });
    afterAll(async () => {
      http.stop();
      await cluster.stop();
    });

    test("each node answers for itself alone, this one too", async () => {
      const nodes = await calls.call<ConsoleNode[]>("nodes");
      expect(nodes.map(({ role }) => role)).toEqual([
        "writer",
        "replica",
        ...(isPlain ? [] : ["writer"]),
      ]);
      const nodeIds = nodes.map(({ id }) => id);
      const infos = await calls.call("run-at", { command: ["INFO", "server"], nodeIds });
      expect(infos).toEqual(
        cluster.members.map(({ port }) => expect.stringContaining(`tcp_port:${port}`)),
      );
      expect(await calls.run(["PING"], { nodeId: "none" })).toEqual([errorWith("no such node")]);
    });

    test("the slow log names the console", async () => {
      const { config, server } = own();
      config.set([["slowlog-log-slower-than", "0"]]);
      await calls.run(["INFO summary"], { nodeId: own().id });
      await calls.run(["INFO summary"]);
      config.set([["slowlog-log-slower-than", "10000"]]);
      const named = { address: expect.stringContaining("127.0.0.1:"), clientName: "dkv-console" };
      expect(server.context.slowLog.entries.slice(0, 2)).toMatchObject([named, named]);
    });

    test("keys are served by their writer, and refused clearly by other nodes", async () => {
      const key = keyAtWriter();
      expect(await calls.run([`SET ${key} 1`, `GET ${key}`], { nodeId: writer().id })).toEqual([
        "OK",
        "1",
      ]);
      expect(await calls.run([`GET ${key}`, "PING"], { nodeId: own().id })).toEqual([
        errorWith("is not the primary"),
        "PONG",
      ]);
      const other = await calls.run([`GET ${key}`], { nodeId: writer().id, database: 2 });
      expect(other).toEqual([isPlain ? null : errorWith("SELECT is not allowed")]);
    });

    test("SCAN finds the keys of the node, and ends", async () => {
      const keys = Array.from({ length: 40 }, (_, index) => `scan:${index}`);
      await calls.run(keys.map((key) => `SET ${key} 1`));
      const found: string[] = [];
      let cursor = "0";
      do {
        const [page] = await calls.run([`SCAN ${cursor} MATCH scan:* COUNT 7`], {
          nodeId: writer().id,
        });
        cursor = (page as string[])[0]!;
        found.push(...(page as string[][])[1]!);
      } while (cursor !== "0");
      expect(found.sort()).toEqual(keys.filter((key) => cluster.ownerOf(key) === writer()).sort());
    });

    test("commands that would change the lent session, wait in it, or pass for a node's, are refused", async () => {
      for (const line of [
        "MULTI",
        "SELECT 1",
        "WATCH a",
        "CLIENT SETNAME a",
        "BLPOP a 0",
        "WAIT 9 0",
        "CLUSTER FUNCTIONS []",
        "BGSAVE",
        "XREAD BLOCK 0 STREAMS a $",
      ])
        await expect(calls.run([line], { nodeId: writer().id })).rejects.toThrow(
          "at a chosen node",
        );
    });

    test("the user has its rights there", async () => {
      const rules = ["on", ">word", `~${keyAtWriter(1)}`, "+get", "+evalsha"];
      for (const { port } of cluster.members)
        await askAll(port, [["ACL", "SETUSER", "reader", ...rules]]);
      const reader = new ConsoleCalls(http.port, "reader:word");
      const lines = [
        `GET ${keyAtWriter(1)}`,
        `GET ${keyAtWriter()}`,
        "SLOWLOG RESET",
        "SCRIPT LOAD return",
      ];
      const refused = errorWith("NOPERM");
      expect(await reader.run(lines, { nodeId: writer().id })).toEqual([
        null,
        refused,
        refused,
        refused,
      ]);
      expect(await reader.run([lines[0]!], { nodeId: writer().id, database: 1 })).toEqual([
        errorWith(isPlain ? "NOPERM" : "SELECT"),
      ]);
      expect(await reader.call("nodes")).toMatchObject([{ id: own().id }]);
    });

    test("the right to EVALSHA on a key lets no new script reach it", async () => {
      const rules = ["on", ">word", "~other", "+eval", "(~* +evalsha)"];
      for (const { port } of cluster.members)
        await askAll(port, [["ACL", "SETUSER", "caller", ...rules]]);
      const caller = new ConsoleCalls(http.port, "caller:word");
      expect(await caller.run([`EVAL return 1 ${keyAtWriter()}`], { nodeId: writer().id })).toEqual(
        [errorWith("NOPERM")],
      );
    });

    test("a user with all rights loses them between two commands of a call", async () => {
      await askAll(own().port, [["ACL", "SETUSER", "boss", "on", ">word", "~*", "&*", "+@all"]]);
      const boss = new ConsoleCalls(http.port, "boss:word");
      expect(await boss.run(["ACL DELUSER boss", "PING"], { nodeId: own().id })).toEqual([
        1,
        errorWith("NOAUTH"),
      ]);
    });

    test("a command that runs at this node is refused while it loads", async () => {
      const { context } = own().server;
      context.loading = new Loading(new SystemClock(), 1);
      const [answer] = await calls.run(["PING"]);
      context.loading = undefined;
      expect(answer).toEqual(errorWith("LOADING"));
    });

    test("rename-command of the console's node applies", async () => {
      const { context } = own().server;
      const { commandNames } = context;
      const renames = [{ from: "ECHO", to: "say", place: "a test" }];
      Object.assign(context, { commandNames: new CommandNames(renames) });
      const replies = await calls.run(["ECHO a", "SAY a"], { nodeId: writer().id });
      Object.assign(context, { commandNames });
      expect(replies).toEqual([errorWith("unknown command"), "a"]);
    });

    test("a lost link, a refusing node and a silent one give errors", async () => {
      const options = { nodeId: writer().id };
      cluster.links.modes.set(writer().id, "lose-reply");
      expect(await calls.run(["PING"], options)).toEqual([errorWith("may have run")]);
      cluster.links.modes.set(writer().id, "refuse");
      expect(await calls.run(["PING"], options)).toEqual([errorWith("cannot be reached")]);
      cluster.links.modes.delete(writer().id);
      await askAll(writer().port, [["CLIENT", "PAUSE", "60000", "WRITE"]]);
      const late = await calls.run([`DEL ${keyAtWriter()}`, "PING"], { ...options, timeoutMs: 20 });
      await askAll(writer().port, [["CLIENT", "UNPAUSE"]]);
      expect(late).toEqual([errorWith("no reply within"), errorWith("no reply within")]);
    });

    test("without a password another machine is refused", () => {
      const statusFor = (address: string) =>
        refuseStranger(own().server.context, new Headers(), address)?.status;
      expect([statusFor("127.0.0.1"), statusFor("192.0.2.1")]).toEqual([undefined, 403]);
    });
  },
);
