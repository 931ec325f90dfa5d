/** Takes docker-compose.yml of the previous release, with its public secret, through the steps of docs/docker.md, under load. */
import { PREVIOUS_VERSION, previousCheckout } from "../support/previous-release.ts";
import { cli, FIRST_PORT } from "./cluster-view.ts";
import type { Engine } from "./engine.ts";
import { Load } from "./load.ts";
import { Project } from "./project.ts";

const NODES = [0, 1, 2, 3, 4, 5];

export async function checkUpgrade(
  engine: Engine,
  root: string,
  expectThat: (isSo: boolean, what: string) => void,
): Promise<void> {
  const build = (from: string) =>
    engine.docker(["build", "--quiet", "--network", "host", "-t", "dkv:local", from]);
  const versions = async () => {
    const infos = await Promise.all(NODES.map((at) => cli(FIRST_PORT + at, "INFO", "server")));
    return [...new Set(infos.map((info) => /dkv_version:(\S+)/.exec(info)![1]))].join();
  };
  const [earlier, current] = [new Project(engine, previousCheckout()), new Project(engine, root)];
  await current.remove(true);
  const load = new Load(FIRST_PORT);
  const roll = async (project: Project, what: string) => {
    load.begin();
    for (const at of NODES) await project.renew(`dkv${at}`);
    const { failures, longestMs } = await load.end();
    const outcome = `${load.answered} keys answered, longest wait ${longestMs} ms ${failures.join("; ")}`;
    expectThat(failures.length === 0, `no command has failed in ${what}: ${outcome}`);
  };
  try {
    await build(previousCheckout());
    await earlier.up();
    expectThat((await versions()) === PREVIOUS_VERSION, `all nodes run ${PREVIOUS_VERSION}`);
    load.reconnect();
    const former = (await earlier.inside("dkv0", ["cat", "/run/secrets/cluster-secret"])).trim();
    await build(root);
    await current.finish("secrets");
    await roll(
      new Project(engine, root, undefined, { CLUSTER_FORMER_SECRET: former }),
      "the upgrade",
    );
    await roll(current, "the round without the public secret");
    expectThat(!(await versions()).includes(PREVIOUS_VERSION), "all nodes are upgraded");
    const reset =
      'env -i PATH=$PATH DKV_CLUSTER_SECRET="$0" docker-entrypoint.sh users reset --zookeeper zk1/dkv 2>&1; :';
    const answer = await current.inside("dkv0", ["sh", "-c", reset, former]);
    expectThat(answer.includes("denies access"), "ZooKeeper refuses the public secret");
    await build(previousCheckout());
    await roll(current, "the way back");
    expectThat((await versions()) === PREVIOUS_VERSION, `all nodes run ${PREVIOUS_VERSION} again`);
    expectThat((await load.missing()).length === 0, "all answered keys are there");
  } finally {
    load.close();
    await current.remove(true);
    await build(root);
  }
}
