/** The playground's page and its demo, in Chromium. `npm run test:console` runs it. */
import {
  afterAll,
  afterEach,
  beforeAll,
  describe,
  expect,
  setDefaultTimeout,
  test,
} from "bun:test";
import type { Page } from "playwright-core";
import { PAGE_PORT_OFFSET } from "../../src/app/playground/page.ts";
import type { DemoState } from "../../src/console/api/demo-state.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { runDkv } from "../support/managed-dkv.ts";
import { PLAYGROUND_READY, PlaygroundProcess } from "../support/playground-process.ts";
import { freePorts } from "../support/ports.ts";
import {
  ConsoleBrowser,
  expectAccessible,
  expectFitsNarrow,
  HAS_CHROMIUM,
  screenshot,
} from "./browser.ts";
import { ConsoleCalls } from "./calls.ts";

setDefaultTimeout(600_000);

const started: PlaygroundProcess[] = [];

async function start(nodeCount: number, ...args: string[]) {
  const playground = await PlaygroundProcess.start(nodeCount, ...args);
  started.push(playground);
  return { playground, calls: new ConsoleCalls(Number(playground.page.port)) };
}

afterEach(async () => {
  for (const playground of started.splice(0)) await playground.end("SIGINT");
});

async function untilState(
  calls: ConsoleCalls,
  what: string,
  isDone: (state: DemoState) => boolean,
) {
  let state!: DemoState;
  await until(what, async () => {
    state = await calls.call<DemoState>("demo");
    return isDone(state);
  });
  return state;
}

describe.skipIf(!HAS_CHROMIUM)("the demo in a browser", () => {
  let browser: ConsoleBrowser;

  beforeAll(async () => {
    browser = await ConsoleBrowser.launch();
  });
  afterAll(() => browser?.close());

  async function figuresOf(page: Page): Promise<number[]> {
    const texts = await page.locator(".demo-figures dd").allTextContents();
    return texts.map((text) => Number(text.replaceAll(",", "")));
  }

  test("a killed writer loses no write, and a key deleted behind the demo's back is lost", async () => {
    const { playground, calls } = await start(6);
    const [writer] = playground.writers;
    const page = await browser.open(`${playground.page}`);
    const press = (name: string) => page.getByRole("button", { name }).click();
    await page.getByRole("button", { name: "Start the load" }).waitFor();
    await screenshot(page, "demo-before");
    await press("Start the load");
    await untilState(calls, "it writes", ({ load }) => (load?.answered ?? 0) > 500);
    await press("Kill the primary");
    await page.getByText("No answered write was lost.").waitFor();
    await playground.says(/slots 0-511: \d+ is the primary now/);
    const successor = /slots 0-511: (\d+) is the primary now/.exec(playground.output)![1];
    const story = `${writer} was killed, and ${successor} took over. The set's writes paused for`;
    await page.getByText(story).waitFor();
    expect(await askAll(writer!, [["PING"]])).toEqual([]);
    await page.getByText("start the stopped ones first").waitFor();
    await press("Stop the load");
    const { load } = await untilState(calls, "it has counted all", (state) => {
      return !state.load!.isRunning && !state.load!.isCounting;
    });
    const { answered, count } = load!;
    await until("the page shows it", async () => (await figuresOf(page))[0] === answered);
    expect(await figuresOf(page)).toEqual([answered, answered, 0, count!.unknown]);
    const sizes = playground.writers
      .with(0, Number(successor))
      .map((port) => askAll(port, [["DBSIZE"]]));
    const keyCount = (await Promise.all(sizes)).reduce((sum, [size]) => sum + Number(size), 0);
    expect(keyCount).toBe(answered + count!.unknownFound);
    await expectAccessible(page);
    await expectFitsNarrow(page);
    await screenshot(page, "demo-after");

    await press(`Start ${writer} again`);
    await playground.says(`${writer} started again`);
    expect(await calls.run(["DEL dkv-demo:0"])).toEqual([1]);
    await press("Count again");
    await page.getByText("1 answered write lost.").waitFor();
    await page.getByText("Missing or changed: dkv-demo:0").waitFor();
    expect(await figuresOf(page)).toEqual([answered, answered - 1, 1, count!.unknown]);
    await page.getByText("How close is this to kill -9?").click();
    await expectAccessible(page);
    await screenshot(page, "demo-lost");
    await page.close();
  });
});

describe("the playground's page", () => {
  test("outlives three kills of the node that has served it and the load, in a plain set", async () => {
    const { playground, calls } = await start(3, "--mode", "plain", "--sentinel-port", "0");
    await calls.call("demo-start");
    for (let round = 0; round < 3; round++) {
      await untilState(calls, "the set is whole", ({ sets }) => sets[0]!.obstacle === undefined);
      const { nodeId, address } = await calls.call<{ nodeId: string; address: string }>("session");
      await until(`${address} writes`, async () => {
        await calls.run(["CLUSTER FAILOVER"], { nodeId });
        const { sets } = await calls.call<DemoState>("demo");
        return address.endsWith(`:${sets[0]!.writerPort}`) && sets[0]!.obstacle === undefined;
      });
      const { sets } = await calls.call<DemoState>("demo");
      const kill = async () => (await calls.post("demo-kill", { setId: sets[0]!.id })).status;
      // The node of the last round counts as down for a moment, when its former session ends.
      await until("the writer is killed", async () => (await kill()) === 200);
      expect(await kill()).toBe(409);
      await untilState(
        calls,
        "it writes",
        ({ load }) => load!.failovers[round]!.pauseMs !== undefined,
      );
      await Promise.all([calls.call("demo-restart"), calls.call("demo-restart")]);
    }
    await calls.call("demo-stop");
    const { load } = await untilState(calls, "it has counted", (state) => {
      return !state.load!.isRunning && !state.load!.isCounting;
    });
    expect(load!.count).toMatchObject({ answered: load!.answered, found: load!.answered, lost: 0 });
    expect(await playground.end("SIGINT")).toBe(0);
  });

  test("keeps its load through a new mode, a password and the shutdown of the page's node", async () => {
    const { playground, calls: open } = await start(3, "--mode", "plain", "--sentinel-port", "0");
    await open.call("demo-start");
    const [writer] = playground.writers;
    expect(await askAll(writer!, [["CLUSTER", "MODE", "SHARDED"]])).toEqual(["OK"]);
    expect(await askAll(writer!, [["ACL", "SETUSER", "default", ">secret"]])).toEqual(["OK"]);
    expect((await open.post("demo-stop")).status).toBe(401);
    const calls = new ConsoleCalls(Number(playground.page.port), "default:secret");
    const { address } = await calls.call<{ address: string }>("session");
    const port = Number(address.split(":")[1]);
    await askAll(port, [["AUTH", "secret"], ["SHUTDOWN"]]);
    await playground.says(`${port} has stopped`);
    await calls.call("demo-restart");
    const { sets } = await untilState(calls, "the set is whole", (state) => {
      return state.sets[0]!.obstacle === undefined;
    });
    await calls.call("demo-kill", { setId: sets[0]!.id });
    const { load } = await untilState(calls, "it has counted", (state) => {
      return state.load!.count !== undefined;
    });
    expect(load!.count).toMatchObject({ found: load!.count!.answered, lost: 0, unread: 0 });
    expect(await playground.end("SIGINT")).toBe(0);
  });

  test("kills no writer that cannot be replaced, and none for a reader", async () => {
    const { playground, calls } = await start(2, "--sets", "1", "--nodes", "2");
    const { sets } = await calls.call<DemoState>("demo-start");
    const body = { setId: sets[0]!.id };
    await expect(calls.call("demo-kill", body)).rejects.toThrow("409 The set is too small");
    await expect(calls.call("demo-kill", {})).rejects.toThrow("400");
    await expect(calls.call("demo-start")).rejects.toThrow("409 A load is running");
    await calls.run([
      "ACL SETUSER reader on >secret ~* +@read +cluster|nodes",
      "ACL SETUSER keys on >secret ~* +@read",
    ]);
    const ofKeys = new ConsoleCalls(Number(playground.page.port), "keys:secret");
    await expect(ofKeys.call("demo-count")).rejects.toThrow("'cluster|nodes'");
    const reader = new ConsoleCalls(Number(playground.page.port), "reader:secret");
    for (const route of ["demo-start", "demo-stop", "demo-kill", "demo-restart"])
      await expect(reader.call(route, body)).rejects.toThrow("403 NOPERM");
    expect(await playground.end("SIGINT")).toBe(0);
  });

  test("takes the next port if its default is taken, but only the port of --http-port", async () => {
    const port = freePorts(PAGE_PORT_OFFSET + 2);
    const taken = port + PAGE_PORT_OFFSET;
    const other = Bun.listen({ hostname: "127.0.0.1", port: taken, socket: { data() {} } });
    const args = ["--port", `${port}`, "--sets", "1", "--nodes", "1"];
    try {
      const refused = await runDkv(["playground", ...args, "--http-port", `${taken}`]);
      expect(refused.stderr).toContain(`127.0.0.1:${taken}: choose another --http-port`);
      expect(refused.exitCode).toBe(1);
      const playground = new PlaygroundProcess(args);
      started.push(playground);
      await playground.says(PLAYGROUND_READY);
      expect(playground.page.href).toBe(`http://127.0.0.1:${taken + 1}/console/`);
      expect((await fetch(playground.page)).status).toBe(200);
    } finally {
      other.stop(true);
    }
  });
});
