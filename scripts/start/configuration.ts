/** Turns the directives of start() into the text of a configuration file. The server checks their values. */
import { lookUp, RENAME_COMMAND, USER } from "../../src/config/catalogue.ts";
import { quoteArgument } from "../../src/config/quoting.ts";

export type Setting = readonly [name: string, value: string];

/** Directives that would move a node away from where start() looks for it, and what to do instead. */
const RESERVED: readonly (readonly [names: RegExp, advice: string])[] = [
  [/^(port|bind|peer-port|cluster-announce-.*)$/, "read the address from its result"],
  [/^http-(port|bind|tls)$/, "use the option http"],
  [/^dir$/, "read the directory from its result's nodes"],
  // The file could have any directive of this table.
  [/^include$/, "put the file's directives into the option directives"],
  [/^(daemonize|cluster-secret(-file)?)$/, "remove it"],
  [
    /^(cluster-(enabled|mode|initial-sets)|zookeeper.*|replication-factor|write-quorum)$/,
    "use the option nodes",
  ],
];

function lineOf([name, value]: Setting): string {
  const advice = RESERVED.find(([names]) => names.test(name))?.[1];
  if (advice !== undefined)
    throw new Error(`start() does not take the directive '${name}': ${advice}`);
  const isList = name === USER || name === RENAME_COMMAND || lookUp(name)?.kind.isList === true;
  const words = isList && value !== "" ? value.replace(/[\r\n]/g, " ") : quoteArgument(value);
  return `${quoteArgument(name)} ${words}\n`;
}

/** Throws if a directive is reserved. */
export function configurationText(defaults: readonly Setting[], given: readonly Setting[]): string {
  return [...defaults, ...given].map(lineOf).join("");
}
