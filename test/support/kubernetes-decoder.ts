/** Decodes manifests as `kubectl apply --validate=strict` does: YAML 1.1, the types of Kubernetes's schemas, no unknown field. */
import { StatefulSet } from "kubernetes-models/apps/v1";
import { NetworkPolicy } from "kubernetes-models/networking.k8s.io/v1";
import { PodDisruptionBudget } from "kubernetes-models/policy/v1";
import { ConfigMap, Service } from "kubernetes-models/v1";
import { parseAllDocuments } from "yaml";

const MODELS = [ConfigMap, Service, NetworkPolicy, PodDisruptionBudget, StatefulSet];

/**
 * Returns a copy of `value` that removes a field's path from `unread` when the field is read. The schemas allow unknown fields,
 * but their validators read only the known ones.
 */
function watchReads(value: unknown, path: string, unread: Set<string>): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value))
    return value.map((item, at) => watchReads(item, `${path}/${at}`, unread));
  const fields = Object.entries(value).map(([name, field]) => {
    unread.add(`${path}/${name}`);
    return [name, watchReads(field, `${path}/${name}`, unread)];
  });
  return new Proxy(Object.fromEntries(fields), {
    get(target, name) {
      unread.delete(`${path}/${String(name)}`);
      return target[name];
    },
  });
}

/** Returns the objects of a file. Throws for what Kubernetes would refuse. */
export function decodeManifests(text: string): unknown[] {
  return parseAllDocuments(text, { version: "1.1" }).map((document) => {
    if (document.errors.length > 0) throw document.errors[0];
    const manifest = document.toJS() as { kind: string };
    const model = MODELS.find(({ kind }) => kind === manifest.kind);
    if (model === undefined) throw new Error(`no schema for the kind ${manifest.kind}`);
    const unread = new Set<string>();
    model.prototype.validate.call(watchReads(manifest, "", unread));
    if (unread.size > 0) throw new Error(`unknown fields: ${[...unread].join(", ")}`);
    return manifest;
  });
}
