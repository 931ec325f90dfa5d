/** The hosts, password and CA by which a tool reaches the cluster of a folder. */
import { join } from "node:path";
import type { ClusterFolder } from "./cluster-folder.ts";

/** Spaces can be a part of a password. They are an editor's if the nodes' settings have it without them. Undefined without one. */
export function passwordIn(folder: ClusterFolder, file: string): string | undefined {
  const text = folder.text(file)?.replace(/[\r\n]+$/, "");
  if (!text) return undefined;
  const settings = folder.machinesWith("node")[0]?.settings;
  const known = [settings?.get("requirepass"), settings?.get("requirepass-also")];
  return known.includes(text) ? text : (known.find((it) => it?.trim() === text.trim()) ?? text);
}

/** Returns the options of client/connection-options.ts. */
export function connectionOf(folder: ClusterFolder) {
  const { nodes } = folder;
  const endpoints = nodes.map(({ endpoint }) => endpoint);
  const isTls = endpoints.some((each) => each.isTls);
  return {
    host: endpoints.map(({ host }) => host),
    port: endpoints.map(({ port }) => port),
    password: passwordIn(folder, "password") ?? nodes[0]?.settings.get("requirepass") ?? "",
    tls: isTls,
    cacert: isTls && folder.files.has("ca.pem") ? join(folder.path, "ca.pem") : undefined,
  };
}
