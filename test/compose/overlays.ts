/** Uses a cluster that has the overlays for TLS and for backup, with the files that docs/docker.md asks for. */
import { randomBytes } from "node:crypto";
import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { LOCAL_NAMES, TestAuthority } from "../support/certificates.ts";
import { until } from "../support/dkv-cluster.ts";
import { FIRST_PORT } from "./cluster-view.ts";
import { run } from "./engine.ts";
import { PLAIN_PORT } from "./plain-cluster.ts";
import type { Project } from "./project.ts";

export const OVERLAID = [
  { stem: "docker-compose", port: FIRST_PORT, node: "dkv0", repository: "/backups/sharded" },
  { stem: "docker-compose.plain", port: PLAIN_PORT, node: "node0", repository: "/backups/plain" },
] as const;

const PASSWORD = "made-up-password";
const SUBNETS = [
  process.env["CLUSTER_SUBNET"] ?? "172.28.70",
  process.env["PLAIN_SUBNET"] ?? "172.28.71",
];

/** Writes the overlays' files into `directory`, for the users of all images. Returns the variables that name them. */
export function writeOverlayFiles(directory: string): Record<string, string> {
  const authority = new TestAuthority("dkv-authority");
  const names = [
    ...["dkv-node", "haproxy", ...LOCAL_NAMES],
    ...[1, 2, 3].flatMap((at) => [`zk${at}`, `zookeeper${at}`]),
    ...SUBNETS.flatMap((subnet) => Array.from({ length: 9 }, (_, at) => `${subnet}.1${at}`)),
  ];
  const [node, client] = [authority.issue("dkv-node", { names }), authority.issue("app")];
  const files = {
    "ca.pem": authority.cert,
    "node.pem": node.key + node.cert,
    "client.pem": client.key + client.cert,
    "users.acl": `user app on >${PASSWORD} ~app:* +@all -@admin\n`,
    "zookeeper-auth": `dkv:${PASSWORD}\n`,
    password: PASSWORD,
    "backup-key": randomBytes(32).toString("hex"),
  };
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(join(directory, name), text);
    chmodSync(join(directory, name), 0o644);
  }
  mkdirSync(join(directory, "backups"));
  chmodSync(join(directory, "backups"), 0o777);
  return {
    CLUSTER_TLS_DIR: directory,
    CLUSTER_PASSWORD_FILE: join(directory, "password"),
    CLUSTER_BACKUP_DIR: join(directory, "backups"),
    CLUSTER_BACKUP_KEY_FILE: join(directory, "backup-key"),
  };
}

export async function checkOverlays(
  project: Project,
  { port, node, repository, directory }: (typeof OVERLAID)[number] & { directory: string },
  expectThat: (isSo: boolean, what: string) => void,
): Promise<void> {
  const ask = (line: string) =>
    run(["redis-cli", "-c", "-p", `${port}`, ...line.split(" ")], { cwd: directory }).catch(String);
  const login = `--user app --pass ${PASSWORD} --no-auth-warning`;
  const tls = "--tls --cacert ca.pem";
  const app = `${tls} --cert client.pem --key client.pem ${login}`;
  // HAProxy is healthy before its checks have found a node.
  await until("a write", async () => (await ask(`${app} SET app:key kept`)).trim() === "OK");
  const isServed = async (how: string) => (await ask(`${how} GET app:key`)).trim() === "kept";
  expectThat(await isServed(app), "a client with a certificate and a user is served");
  expectThat((await ask(`${app} GET other`)).includes("NOPERM"), "that user has only its keys");
  expectThat(!(await isServed(`${tls} ${login}`)), "a client without a certificate is refused");
  expectThat(!(await isServed(login)), "a client without TLS is refused");
  let problem = "";
  const verify = ["docker-entrypoint.sh", "backup", "verify", repository];
  const isWhole = async () => {
    problem = await project.inside(node, verify).then(() => "", String);
    return problem === "";
  };
  await until("the backup is whole", isWhole, () => problem);
  expectThat(problem === "", `${repository} can be restored`);
}
