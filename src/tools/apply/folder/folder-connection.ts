/** The hosts, password and CA by which a tool reaches the cluster of a folder. */
import { join } from "node:path";
import type { ClusterFolder } from "./cluster-folder.ts";

/** Returns the options of client/connection-options.ts. */
export function connectionOf(folder: ClusterFolder) {
  const nodes = folder.machinesWith("node");
  const endpoints = nodes.map(({ endpoint }) => endpoint);
  const isTls = endpoints.some((each) => each.isTls);
  const given = folder.text("password")?.replace(/[\r\n]+$/, "");
  return {
    host: endpoints.map(({ host }) => host),
    port: endpoints.map(({ port }) => port),
    password: given ?? nodes[0]?.settings.get("requirepass") ?? "",
    tls: isTls,
    cacert: isTls && folder.files.has("ca.pem") ? join(folder.path, "ca.pem") : undefined,
  };
}
