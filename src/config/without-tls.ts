/**
 * The `tls-` directives of a process that has no TLS. They had no effect in version 0.2 and took any value, at start and by
 * CONFIG SET. That continues, since nothing reads them in such a process.
 */
import { type CatalogueEntry, lookUp } from "./catalogue.ts";
import type { Kind } from "./kinds.ts";
import type { Assignment } from "./sources.ts";

/** TLS is off while all of these have their defaults. */
const SWITCHES = ["tls-port", "tls-cluster", "tls-replication"];
const NEWER_SWITCHES = ["sentinel-tls", "http-tls", "zookeeper-tls"];
const UNUSED = /^(tls-(auth|auto|ca|cert|ciphers|client|key)\b|cluster-announce-tls-port$)/;

/** A value that TLS would refuse. */
class UnusedValue {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

function isDefault(entry: CatalogueEntry, args: readonly string[]): boolean {
  const parsed = entry.kind.parse(args, undefined);
  return "value" in parsed && entry.kind.format(parsed.value) === entry.default;
}

export function turnsTlsOn({ name, args }: Assignment): boolean {
  const isSwitch = [...SWITCHES, ...NEWER_SWITCHES].includes(name.toLowerCase());
  return isSwitch && !isDefault(lookUp(name)!, args);
}

function onlyDefault(entry: CatalogueEntry): Kind<unknown> {
  const error = "TLS is turned on only at start: change the configuration, and restart";
  return {
    ...entry.kind,
    parse: (args) => (isDefault(entry, args) ? entry.kind.parse(args, undefined) : { error }),
  };
}

function anyValue(kind: Kind<unknown>): Kind<unknown> {
  return {
    ...kind,
    parse(args, previous) {
      const parsed = kind.parse(args, previous);
      return "value" in parsed ? parsed : { value: new UnusedValue(args.join(" ")) };
    },
    format: (value) => (value instanceof UnusedValue ? value.text : kind.format(value)),
  };
}

/** Returns the directive as a process without TLS has it. */
export function withoutTls(entry: CatalogueEntry): CatalogueEntry {
  if (SWITCHES.includes(entry.name))
    return { ...entry, isImmutable: false, kind: onlyDefault(entry) };
  if (!UNUSED.test(entry.name)) return entry;
  return { ...entry, isImmutable: false, kind: anyValue(entry.kind) };
}
