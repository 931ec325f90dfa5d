/** The directives of a gateway. It reads those of a node, so a node's file serves, and has other defaults for a few. */
import { scratchPlace } from "../../base/disk/scratch-files.ts";
import type { Config } from "../../config/config.ts";
import type { DirectiveName, DirectiveValues } from "../../config/directives.ts";
import type { Environment } from "../../config/variables.ts";

/** An eighth of it is the longest value, and that is as long as a forwarded command may be. */
const BUDGET_BYTES = 512 * 2 ** 20;
const ALWAYS_FORWARDS = "a gateway always forwards";

export function gatewayHelp(command: string): string {
  return `dkv gateway: a node without data, to run beside an application.

Usage: ${command} gateway [file | -] [--name value ...]

The application connects to the gateway as to one Redis. It keeps its connection when a machine
of the cluster dies. The gateway connects to ZooKeeper and to the peer ports of all nodes;
nothing connects back. It stores nothing, and waits for a cluster that is not up yet.

It takes the directives of a node, also from DKV_<NAME>: see ${command} --help. These matter:
  --zookeeper, --zookeeper-auth, --zookeeper-tls...   as at the nodes
  --cluster-secret, --cluster-secret-file             as at the nodes
  --tls-cluster, --tls-cert-file, --tls-key-file, --tls-ca-cert-file
                                                      as at the nodes
  --port, --tls-port, --unixsocket   for the application (default: port 6379)
  --bind                             (default: 127.0.0.1 -::1)
  --http-port                        /readyz, /livez and /metrics (default: none)
  --maxmemory                        a bound, not its need; a value may have an eighth (default: 512mb)
  --dir                              for temporary files that buffer slow clients (default: TMPDIR, or /var/tmp)
  --cluster-machine                  its name in \`${command} cluster status\` (default: the host's name)

It takes the users, the password and the disabled or renamed commands from the nodes.
The directives that CONFIG SET shares in a plain cluster follow the primary, unless they are given.

Example:
  ${command} gateway --zookeeper 10.0.0.1,10.0.0.2,10.0.0.3/dkv --cluster-secret-file /etc/dkv/secret
`;
}

export function configureGateway(config: Config, environment?: Environment): void {
  const byDefault = <Name extends DirectiveName>(name: Name, value: DirectiveValues[Name]) => {
    if (!config.isGiven(name)) config.adopt(name, value);
  };
  byDefault("bind", ["127.0.0.1", "-::1"]);
  byDefault("dir", scratchPlace(environment));
  byDefault("http-console", "no");
  if (config.get("maxmemory") === 0)
    config.adopt("maxmemory", Math.min(BUDGET_BYTES, config.memoryBytes));
  config.adopt("cluster-enabled", true);
  config.adopt("cluster-redirect", "forward");
  config.freeze("cluster-redirect", ALWAYS_FORWARDS);
}
