/**
 * Shows settings without secrets. Files are written again from their parsed lines, so no comment passes.
 * A value is shown if its directive takes no free text, or if it has the form of the path or name that the directive expects.
 */
import { lookUp, RENAME_COMMAND, USER } from "../../config/catalogue.ts";
import { quoteArgument } from "../../config/quoting.ts";
import type { Assignment } from "../../config/sources.ts";
import { readProperties } from "../setup/java-properties.ts";
import { LEFT_OUT } from "./harmless-text.ts";

const FREE_TEXT = "anything";
const PATH = /^(\/|s3:\/\/|https?:\/\/)[\w./:-]*$/;
const PLACES = /^(backup-to|backup-s3-endpoint)$/;
const NAMES =
  /^((http-)?bind|zookeeper|availability-zone|cluster-machine|cluster-announce-(ip|hostname)|sentinel-master-name|tls-cluster-name|tls-protocols|backup-s3-region|replicaof)$/;
const NAME = /^[\w .,:/*[\]-]*$/;
const ZOOKEEPER_KEYS =
  /^(server\.\d+|data(Log)?Dir|tickTime|(init|sync)Limit|(min|max)SessionTimeout|maxClientCnxns|(secureC|c)lientPort(Address)?|autopurge\.\w+|admin\.(enableServer|serverPort)|serverCnxnFactory|sslQuorum\w*|ssl\.(quorum\.)?((key|trust)Store\.(location|type)|hostnameVerification)|4lw\.commands\.whitelist|tcpKeepAlive|client\.certReload|\w+Enabled|quorumListenOnAllIPs)$/;
const ZOOKEEPER_VALUE = /^[\w.,:;|/*[\]-]*(, \w+)*$/;

/** Returns a line in the syntax of dkv.conf. */
export function harmlessDirective(given: string, args: readonly string[]): string {
  const entry = lookUp(given);
  if (entry === undefined) {
    const name = given.toLowerCase();
    return [USER, RENAME_COMMAND].includes(name) ? `${name} ${LEFT_OUT}` : `# ${LEFT_OUT}`;
  }
  const { name, kind, isSecret } = entry;
  const text = args.join(" ");
  if (text === "") return `${name} ""`;
  const isValid = (words: readonly string[]) => "value" in kind.parse(words, undefined);
  const isPath = kind.label === "path" || PLACES.test(name);
  const hasForm = isPath
    ? PATH.test(text)
    : NAMES.test(name)
      ? NAME.test(text)
      : !isValid([FREE_TEXT]);
  if (isSecret || !hasForm || !isValid(args)) return `${name} ${LEFT_OUT}`;
  return `${name} ${kind.isList ? text : quoteArgument(text)}`;
}

export function harmlessDkvConf(lines: readonly Assignment[]): string {
  return lines
    .map(({ name, args, place }) => `${place}: ${harmlessDirective(name, args)}\n`)
    .join("");
}

export function harmlessZooCfg(bytes: Buffer): string {
  const shown = readProperties(bytes).map(({ key, value, line }) => {
    if (!ZOOKEEPER_KEYS.test(key)) return `${line}: # ${LEFT_OUT}\n`;
    return `${line}: ${key}=${ZOOKEEPER_VALUE.test(value) ? value : LEFT_OUT}\n`;
  });
  return shown.join("");
}
