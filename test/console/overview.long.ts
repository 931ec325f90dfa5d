/** The overview in Chromium, on two replica sets of real processes: silence, a move, a failover, a spare, rights. */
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
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";
import {
  ConsoleBrowser,
  expectAccessible,
  expectFitsNarrow,
  HAS_CHROMIUM,
  logIn,
  screenshot,
} from "./browser.ts";
import { attention, chart, events, nodeRow, startLoad } from "./overview-scenarios.ts";

setDefaultTimeout(300_000);

const ZONES = ["eu-1a", "eu-1b", "<img/src=x>"];
/** A node that is stopped keeps its session for this long. */
const SESSION_MS = 20_000;

describe.skipIf(!HAS_CHROMIUM || whyNoZookeeper() !== "")("the overview of a cluster", () => {
  let cluster: DkvCluster;
  let browser: ConsoleBrowser;
  let page: Page;
  /** A replica, which no test stops before the last one. */
  let serving: ClusterProcess;

  const launch = (node: ClusterProcess) =>
    node.launch(["--availability-zone", ZONES[cluster.nodes.indexOf(node) % ZONES.length]!]);
  const field = async (node: ClusterProcess, name: string) =>
    new RegExp(`^${name}:(.*?)\r`, "m").exec(`${await node.ask("INFO", "dkv")}`)?.[1];
  const having = async (role: string) => {
    const roles = await Promise.all(cluster.nodes.map((node) => field(node, "cluster_role")));
    return cluster.nodes.filter((_, at) => roles[at] === role);
  };
  const untilWell = () => attention(page).getByText("All is well").waitFor();

  beforeAll(async () => {
    const flags = ["--cluster-zookeeper-session-timeout", `${SESSION_MS}`];
    const shape = { sets: 2, nodesPerSet: 3, writeQuorum: 2, absent: 6 };
    cluster = await DkvCluster.start({ ...shape, hasHttp: true, flags });
    for (let count = 0; count < 6; count++) launch(cluster.prepare());
    await cluster.untilServing();
    serving = (await having("replica"))[0]!;
    browser = await ConsoleBrowser.launch();
    page = await browser.open(`http://127.0.0.1:${serving.httpPort}/console/`);
  });
  afterEach(() => browser.expectNoErrors());
  afterAll(async () => {
    await cluster?.stop();
    await browser?.close();
  });

  test("a replica shows all nodes, and a zone made of markup as text", async () => {
    const stopLoad = startLoad(serving.port);
    await untilWell();
    await chart(page, "Commands")
      .getByText(/^[1-9][\d,]*\/s$/)
      .waitFor();
    await stopLoad();
    expect(await attention(page).textContent()).toContain("2 replica sets · 6 nodes");
    expect(await page.getByRole("cell", { name: "primary", exact: true }).count()).toBe(2);
    expect(await page.getByRole("cell", { name: ZONES[2]!, exact: true }).count()).toBe(2);
    expect(await page.locator("main img").count()).toBe(0);
    await expectAccessible(page);
    await expectFitsNarrow(page);
  });

  test("a stopped node is silent and has no figures, while the others have", async () => {
    const stopped = (await having("replica")).find((node) => node !== serving)!;
    stopped.signal("SIGSTOP");
    try {
      await nodeRow(page, stopped.port).getByText("silent").waitFor();
      expect(await nodeRow(page, stopped.port).textContent()).not.toContain("MiB");
      await nodeRow(page, serving.port).getByText("MiB").first().waitFor();
      await attention(page).getByText(`127.0.0.1:${stopped.port} does not answer`).waitFor();
      await attention(page).getByText("one more failure would stop it").waitFor();
      await screenshot(page, "overview-silent");
      await expectAccessible(page);
    } finally {
      stopped.signal("SIGCONT");
    }
    await untilWell();
  });

  test("a move is seen on the map while it runs, and afterwards among the events", async () => {
    const [source, destination] = [
      await cluster.writerOf("{a}"),
      ...(await having("writer")),
    ].filter((node, at, all) => all.indexOf(node) === at);
    const setId = (await field(destination!, "cluster_set_id"))!;
    const value = "x".repeat(10_000);
    await source!.pipeline(Array.from({ length: 300 }, (_, at) => ["SET", `{a}${at}`, value]));
    const slot = Number(await source!.ask("CLUSTER", "KEYSLOT", "{a}")) % 1024;
    await source!.ask("CONFIG", "SET", "cluster-move-rate", "16kb");
    await source!.ask("CLUSTER", "MOVE", `${slot}`, "TO", setId);
    await page.locator(".slots-moving").waitFor();
    await page.getByRole("list", { name: "Moves" }).getByText(`1 slot: ${slot};`).waitFor();
    await screenshot(page, "overview-move");
    await expectAccessible(page);
    await source!.ask("CONFIG", "SET", "cluster-move-rate", "64mb");
    await events(page)
      .getByText(`to ${setId.slice(0, 8)}: ${slot}.`)
      .waitFor();
    await page.locator(".slots-moving").waitFor({ state: "detached" });
    const cells = await page.locator(`.slots-owned[data-set="${setId}"]`).getAttribute("d");
    expect(cells!.match(/M/g)).toHaveLength(513);
  });

  test("a failover after kill -9 is seen, also by a page that is opened later", async () => {
    const killed = (await having("writer")).find((node) => node !== serving)!;
    await killed.kill();
    const tookOver = { hasText: new RegExp(`took over set \\w+ from 127.0.0.1:${killed.port}`) };
    await events(page).getByRole("listitem").filter(tookOver).first().waitFor();
    await nodeRow(page, killed.port).getByText("down").waitFor();
    expect(await nodeRow(page, killed.port).locator("td").allTextContents()).not.toContain(
      "primary",
    );
    await attention(page).getByText(`127.0.0.1:${killed.port} is down`).waitFor();
    await screenshot(page, "overview-failover");

    const other = (await having("replica")).findLast((node) => node !== serving)!;
    const later = await browser.open(`http://127.0.0.1:${other.httpPort}/console/`);
    await events(later)
      .getByRole("listitem")
      .filter(tookOver)
      .first()
      .getByText("Failover")
      .waitFor();
    await later.close();
    launch(killed);
    await events(page).getByText(`127.0.0.1:${killed.port} is back`).first().waitFor();
    await untilWell();
  });

  test("a spare is shown with its figures", async () => {
    await untilWell();
    const spare = cluster.prepare();
    launch(spare);
    await until("the spare runs", async () => (await field(spare, "cluster_role")) === "spare");
    await nodeRow(page, spare.port).getByText("spare", { exact: true }).waitFor();
    await nodeRow(page, spare.port).getByText("MiB").first().waitFor();
    await events(page).getByText(`127.0.0.1:${spare.port} joined`).waitFor();
  });

  test("a user is told which right a missing part needs", async () => {
    for (const [name, rule] of Object.entries({ map: "+cluster|nodes", figures: "+info" }))
      expect(await serving.ask("ACL", "SETUSER", name, "on", ">secret", rule)).toBe("OK");
    await logIn(page, "map", "secret");
    await attention(page).getByText("may not run INFO").waitFor();
    expect(await page.locator("[data-node]").count()).toBe(7);
    expect(await page.locator("main").textContent()).not.toContain("MiB");
    await screenshot(page, "overview-no-info");
    await logIn(page, "figures", "secret");
    await attention(page).getByText("may not run CLUSTER NODES").waitFor();
    expect(await page.locator("[data-node]").count()).toBe(1);
    expect(await events(page).count()).toBe(0);
  });

  test("the page shows no figure while its own node is stopped", async () => {
    const open = await browser.open(`http://127.0.0.1:${serving.httpPort}/console/`);
    await nodeRow(open, serving.port).getByText("MiB").first().waitFor();
    serving.signal("SIGSTOP");
    await attention(open).getByText("The state is not known").waitFor();
    expect(await open.locator("main").textContent()).not.toContain("MiB");
    await screenshot(open, "overview-unknown");
    serving.signal("SIGCONT");
    await until("figures are back", async () =>
      (await open.locator("main").textContent()).includes("MiB"),
    );
  });
});
