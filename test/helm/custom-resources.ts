/**
 * Small definitions of the resources of cert-manager and the Prometheus Operator. They have only the fields that the chart uses,
 * so the API server refuses any other.
 */

const text = { type: "string" };
const texts = { type: "object", additionalProperties: text };
const listOf = (items: object) => ({ type: "array", items });
const fields = (properties: object, ...required: string[]) => ({
  type: "object",
  properties,
  required,
});
const secretKey = fields({ name: text, key: text }, "name", "key");

function definition(group: string, kind: string, spec: object) {
  const plural = `${kind.toLowerCase()}s`;
  const schema = { openAPIV3Schema: fields({ spec }, "spec") };
  return {
    apiVersion: "apiextensions.k8s.io/v1",
    kind: "CustomResourceDefinition",
    metadata: { name: `${plural}.${group}` },
    spec: {
      group,
      scope: "Namespaced",
      names: { kind, plural },
      versions: [{ name: "v1", served: true, storage: true, schema }],
    },
  };
}

const certificate = {
  secretName: text,
  issuerRef: fields({ name: text, kind: text, group: text }, "name"),
  duration: text,
  commonName: { ...text, maxLength: 64 },
  dnsNames: listOf(text),
  usages: listOf(text),
  privateKey: fields({
    algorithm: text,
    size: { type: "integer" },
    encoding: text,
    rotationPolicy: text,
  }),
};
const endpoint = fields({
  port: text,
  path: text,
  interval: text,
  scheme: text,
  basicAuth: fields({ username: secretKey, password: secretKey }),
  tlsConfig: fields({ serverName: text, ca: fields({ secret: secretKey }) }),
  relabelings: listOf(
    fields({ action: text, targetLabel: text, replacement: text, sourceLabels: listOf(text) }),
  ),
});
const monitor = { selector: fields({ matchLabels: texts }), endpoints: listOf(endpoint) };
const rule = fields(
  { alert: text, expr: text, for: text, labels: texts, annotations: texts },
  "expr",
);
const rules = { groups: listOf(fields({ name: text, rules: listOf(rule) }, "name")) };

export const CUSTOM_RESOURCES = [
  definition("cert-manager.io", "Certificate", fields(certificate, "secretName", "issuerRef")),
  definition("monitoring.coreos.com", "ServiceMonitor", fields(monitor, "selector", "endpoints")),
  definition("monitoring.coreos.com", "PrometheusRule", fields(rules)),
];
