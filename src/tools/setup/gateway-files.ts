/** The folder of a gateway's host. It has the lines of a node's folder that a gateway needs, and so no key of the backup. */
import { lookUp } from "../../config/catalogue.ts";
import { quoteArgument } from "../../config/quoting.ts";
import type { Assignment } from "../../config/sources.ts";
import { directiveOf, FolderSettings } from "../apply/folder/settings-text.ts";
import { ANY_GATEWAY, framed, GATEWAY_FILE, targetOf } from "./machine-files.ts";

const NEEDED =
  /^(port|databases|redis-compatibility|rename-command|user|aclfile)$|^(requirepass|cluster-secret|zookeeper|tls-(?!peer-port))/;

const textOf = (lines: readonly Assignment[]) =>
  lines.map(({ name, args }) => `${[name, ...args.map(quoteArgument)].join(" ")}\n`).join("");

const isSecret = ({ name }: Assignment) => lookUp(name)?.isSecret ?? directiveOf(name) === "user";

/** The caller replaces node.key and node.pem. */
export function gatewayFiles(
  host: string,
  nodeFiles: ReadonlyMap<string, Buffer>,
): Map<string, Buffer> {
  const lines = new FolderSettings("", nodeFiles, "dkv.conf").lines.filter(({ name }) =>
    NEEDED.test(directiveOf(name)),
  );
  const paths = lines.map(({ args: [path = ""] }) => path);
  const named = [...nodeFiles].filter(([name]) => paths.includes(targetOf(name)));
  const settings = `# After a change: systemctl restart dkv-gateway
include secrets.conf
bind 127.0.0.1 -::1
# For /readyz and /metrics.
# http-port 8079
${host === ANY_GATEWAY ? "" : `cluster-machine ${host}\n`}
# As at the nodes.
${textOf(lines.filter((line) => !isSecret(line)))}`;
  return new Map([
    ...named,
    [GATEWAY_FILE, Buffer.from(framed(settings))],
    ["secrets.conf", Buffer.from(framed(textOf(lines.filter(isSecret))))],
  ]);
}
