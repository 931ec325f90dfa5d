/** The console's frame, slow log, clients and command line on real clusters, with TLS, and behind a proxy. `npm run test:console`. */
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  setDefaultTimeout,
  test,
} from "bun:test";
import type { Locator, Page, Route } from "playwright-core";
import type { ConsoleNode } from "../../src/console/api/answers.ts";
import { Loading } from "../../src/execution/loading.ts";
import { HttpServer } from "../http/http-server.ts";
import { serverFlags, testCertificates } from "../support/certificates.ts";
import { DkvCluster, until } from "../support/dkv-cluster.ts";
import { askValue, RawConnection } from "../support/raw-connection.ts";
import { StaticCluster } from "../support/static-cluster.ts";
import {
  ConsoleBrowser,
  expectAccessible,
  expectFitsNarrow,
  HAS_CHROMIUM,
  logIn,
  openTab,
  screenshot,
} from "./browser.ts";
import { ConsoleCalls, errorWith, openHttpPort } from "./calls.ts";
import { enterLine, replyTo } from "./tool-scenarios.ts";

setDefaultTimeout(400_000);

let browser: ConsoleBrowser;

beforeAll(async () => {
  if (HAS_CHROMIUM) browser = await ConsoleBrowser.launch();
});
afterEach(() => browser?.expectNoErrors());
afterAll(() => browser?.close());

test.skipIf(!HAS_CHROMIUM)(
  "the page works with http-tls, and behind a proxy with a prefix",
  async () => {
    const tls = ["--http-tls", "yes", ...serverFlags(testCertificates().server)];
    const server = await HttpServer.start("--requirepass", "pässword", ...tls);
    const origin = `https://127.0.0.1:${server.httpPort}`;
    const proxy = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      async fetch(request) {
        const path = /^\/under\/here(\/.*)/.exec(new URL(request.url).pathname)?.[1];
        if (path === undefined) return new Response("outside of the prefix", { status: 404 });
        const { method, headers } = request;
        const body = method === "POST" ? await request.arrayBuffer() : null;
        const options = {
          redirect: "manual",
          decompress: false,
          tls: { rejectUnauthorized: false },
        } as const;
        return await fetch(`${origin}${path}`, { method, headers, body, ...options });
      },
    });
    try {
      for (const url of [`${origin}/`, `${proxy.url}under/here/`]) {
        const page = await browser.open(url);
        await logIn(page, "", "pässword");
        await openTab(page, "Command line");
        await page.getByRole("button", { name: "Switch to the dark theme" }).click();
        await page.reload();
        expect(await replyTo(page, "PING")).toBe("PONG");
        expect(await page.locator("html").getAttribute("data-theme")).toBe("dark");
        await page.getByRole("button", { name: "Log out" }).click();
        await page.reload();
        await page.getByLabel("Password").waitFor();
        await page.close();
      }
    } finally {
      await proxy.stop(true);
      await server.stop();
    }
  },
);

describe.skipIf(!HAS_CHROMIUM)("a step before the browser's next frame", () => {
  let server: HttpServer;
  let page: Page;
  /** Resolves when the effects of a rendering have run. Preact starts them with a timer after a frame. */
  const afterEffects = () =>
    page.evaluate(async () => {
      for (let round = 0; round < 2; round++)
        await new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
    });
  /** Clicks a button or link, and focuses `other` as soon as `awaited` is rendered. Returns true if it keeps the focus. */
  async function keepsFocus(clicked: Locator, awaited: string, other: string): Promise<boolean> {
    await clicked.evaluate(
      (element: HTMLElement, [awaited, other]) =>
        new Promise<void>((resolve) => {
          new MutationObserver((_, observer) => {
            if (document.querySelector(awaited) === null) return;
            observer.disconnect();
            document.querySelector<HTMLElement>(other)!.focus();
            resolve();
          }).observe(document.body, { childList: true, subtree: true });
          element.click();
        }),
      [awaited, other],
    );
    await afterEffects();
    return await page.locator(other).evaluate((element) => element === document.activeElement);
  }

  beforeAll(async () => {
    server = await HttpServer.start();
  });
  beforeEach(async () => {
    page = await browser.open(`http://127.0.0.1:${server.httpPort}/console/#/clients`);
  });
  afterEach(() => page.close());
  afterAll(() => server?.stop());

  test("the login form does not move the focus from the password to the name", async () => {
    const leave = page.getByRole("button", { name: "Log in" });
    expect(await keepsFocus(leave, ".login form", "input[type=password]")).toBe(true);
  });

  test("the command line does not take the focus back", async () => {
    const tab = page.getByRole("link", { name: "Command line" });
    expect(await keepsFocus(tab, "[role=log]", "nav a[aria-current]")).toBe(true);
  });

  test("an answer that arrives just after the form opens does not close it", async () => {
    await page.getByRole("button", { name: "Log in" }).evaluate(
      (leave: HTMLElement) =>
        new Promise<void>((resolve) => {
          const { json } = Response.prototype;
          Response.prototype.json = async function (this: Response) {
            const answer = await json.call(this);
            if (!this.url.endsWith("/session")) return answer;
            leave.click();
            resolve();
            return answer;
          };
        }),
    );
    await afterEffects();
    expect(await page.locator("header.top").count()).toBe(0);
    expect(await page.getByLabel("Password").count()).toBe(1);
  });

  test("the page does not ask for its session while the form is open", async () => {
    const paths = await page
      .getByRole("button", { name: "Log in" })
      .evaluateHandle((leave: HTMLElement) => {
        const paths: string[] = [];
        window.fetch = new Proxy(window.fetch, {
          apply(fetch, self, given) {
            paths.push(given[0]);
            return Reflect.apply(fetch, self, given);
          },
        });
        leave.click();
        return paths;
      });
    await afterEffects();
    expect(await paths.jsonValue()).not.toContain("api/session");
  });

  test("a late refusal of the former login does not end the next session", async () => {
    await server.ask("ACL", "SETUSER", "former", "on", ">word", "+@all");
    await logIn(page, "former", "word");
    await openTab(page, "Command line");
    const held = Promise.withResolvers<Route>();
    await page.route("**/api/lines", (route) =>
      route.request().postData()!.includes("late") ? held.resolve(route) : route.continue(),
    );
    await enterLine(page, "ECHO late");
    const route = await held.promise;
    await logIn(page, "", "");
    await server.ask("ACL", "DELUSER", "former");
    await route.continue();
    const refusal = (await route.request().response())!;
    await refusal.finished();
    await afterEffects();
    expect(refusal.status()).toBe(401);
    expect(await page.getByLabel("Password").count()).toBe(0);
  });
});

test.skipIf(!HAS_CHROMIUM)("the page says that its node recovers, loads and stops", async () => {
  const cluster = await StaticCluster.start({ mode: "plain", sets: [1] });
  const http = openHttpPort();
  try {
    const page = await browser.open(`http://127.0.0.1:${http.port}/console/#/keys`);
    await page.getByText("The page continues when it is ready").waitFor();
    await screenshot(page, "recovering");
    const { server } = cluster.writer(0);
    server.context.loading = new Loading(server.context.clock, 1);
    http.serve(server);
    const notice = page.getByText("This node is loading data");
    await notice.waitFor();
    await screenshot(page, "loading");
    await expectAccessible(page);
    server.context.loading = undefined;
    await notice.waitFor({ state: "detached" });
    await http.drain();
    await page.getByText("This node is stopping").waitFor();
    await screenshot(page, "stopping");
    await page.close();
  } finally {
    http.stop();
    await cluster.stop();
  }
});

describe.skipIf(!HAS_CHROMIUM).each(["sharded", "plain"])("a %s cluster with a spare", (mode) => {
  let cluster: DkvCluster;
  let calls: ConsoleCalls;
  let nodes: ConsoleNode[];
  const processOf = ({ address }: ConsoleNode) =>
    cluster.nodes.find(({ port }) => address.endsWith(`:${port}`))!;
  const withRole = (role: string) => nodes.findLast((node) => node.role === role)!;

  beforeAll(async () => {
    const flags = ["--cluster-mode", mode, "--appendfsync", "no", "--slowlog-log-slower-than", "0"];
    const patient = [
      "--cluster-zookeeper-session-timeout",
      "20000",
      "--cluster-writer-timeout",
      "20000",
    ];
    const shape = { sets: 1, nodesPerSet: 3, writeQuorum: 2, spares: 1 };
    cluster = await DkvCluster.start({ ...shape, hasHttp: true, flags: [...flags, ...patient] });
    calls = new ConsoleCalls(cluster.nodes[0]!.httpPort);
    await until("all nodes are there and answer", async () => {
      nodes = await calls.call("nodes");
      const replies = await calls.call<unknown[]>("run-at", {
        command: ["PING"],
        nodeIds: nodes.map(({ id }) => id),
      });
      return (
        nodes.map(({ role }) => role).join() === "writer,replica,replica,spare" &&
        replies.every((reply) => reply === "PONG")
      );
    });
  });
  afterAll(() => cluster?.stop());

  test("a restricted user has its rights at every node, and an operator hands over", async () => {
    await calls.run(["ACL SETUSER watcher on >word +info +cluster|nodes"]);
    const watcher = new ConsoleCalls(cluster.nodes[0]!.httpPort, "watcher:word");
    for (const node of nodes)
      expect(await watcher.run(["INFO server", "CLUSTER FAILOVER"], { nodeId: node.id })).toEqual([
        expect.stringContaining(`tcp_port:${processOf(node).port}`),
        errorWith("NOPERM"),
      ]);
    const { id } = withRole("replica");
    await until(
      "the handover begins",
      async () => (await calls.run(["CLUSTER FAILOVER"], { nodeId: id }))[0] === "OK",
    );
    await until("the replica is the writer", async () => {
      nodes = await calls.call("nodes");
      return nodes.find(({ role }) => role === "writer")?.id === id;
    });
  });

  test("the pages show all nodes, and say which one is silent", async () => {
    const spare = withRole("spare");
    const client = await RawConnection.open(processOf(spare).port);
    await askValue(client, "CLIENT", "SETNAME", "at-the-spare");
    await askValue(client, "CLIENT", "SETINFO", "lib-name", "ioredis");
    const served = nodes.find((node) => node.role === "replica")!;
    const page = await browser.open(
      `http://127.0.0.1:${processOf(served).httpPort}/console/#/clients`,
    );
    const row = page.getByRole("row", { name: "at-the-spare" });
    expect(await row.textContent()).toContain(spare.address);
    await screenshot(page, `${mode}-clients`);
    await row.getByRole("button").click();
    await expectAccessible(page);
    await page.getByRole("dialog").getByRole("button", { name: "Kill" }).click();
    expect(await client.reply()).toBeUndefined();

    await openTab(page, "Command line");
    expect(await replyTo(page, "SET greeting hello")).toBe("OK");
    await page.getByLabel("Node").selectOption(spare.id);
    expect(await page.getByLabel("Node").textContent()).toContain(" (primary)");
    expect(await replyTo(page, "CONFIG GET port")).toContain(`${processOf(spare).port}`);
    expect(await replyTo(page, "GET greeting")).toContain("is not the primary");
    await screenshot(page, `${mode}-command-line`);
    await expectAccessible(page);
    await expectFitsNarrow(page);

    processOf(spare).signal("SIGSTOP");
    await openTab(page, "Slow log");
    await page.getByRole("status").getByText(spare.address).waitFor();
    processOf(spare).signal("SIGCONT");
    await page.getByLabel("Filter").fill("greeting");
    await page.getByRole("cell", { name: "SET greeting hello" }).first().waitFor();
    await screenshot(page, `${mode}-slowlog`);
    await expectAccessible(page);
    await expectFitsNarrow(page);

    await processOf(served).kill();
    const banner = page.getByRole("alert").getByText("This node does not answer");
    await banner.waitFor();
    await screenshot(page, `${mode}-banner`);
    processOf(served).launch();
    await page.locator(".banner").waitFor({ state: "detached" });
    await page.close();
  });
});
