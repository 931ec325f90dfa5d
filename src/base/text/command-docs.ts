/** What the server says of its commands (COMMAND DOCS), for completion and help. */
import { replyMapOf } from "./reply-map.ts";

interface CommandDoc {
  readonly summary: string;
  readonly since: string;
  readonly group: string;
  /** Its arguments as one writes them. */
  readonly syntax: string;
}

/** `key`, `[EX seconds | PX milliseconds]`, `key value [key value …]`. */
function argumentSyntax(value: unknown): string {
  const argument = replyMapOf(value);
  const flags = listElements(argument.get("flags"));
  const inner = listElements(argument.get("arguments")).map(argumentSyntax);
  const token = argument.get("token");
  let text: string;
  if (argument.get("type") === "oneof") text = inner.join("|");
  else if (argument.get("type") === "block") text = inner.join(" ");
  else if (argument.get("type") === "pure-token") text = "";
  else text = `${argument.get("display_text") ?? argument.get("name")}`;
  if (flags.includes("multiple")) text = `${text} [${text} ...]`;
  if (typeof token === "string") text = text === "" ? token : `${token} ${text}`;
  return flags.includes("optional") ? `[${text}]` : text;
}

function listElements(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

export class CommandDocs {
  readonly #commands = new Map<string, CommandDoc>();

  /** Takes the decoded reply in RESP2. */
  constructor(reply: unknown) {
    this.#add(reply);
  }

  #add(reply: unknown): void {
    for (const [name, value] of replyMapOf(reply)) {
      const doc = replyMapOf(value);
      this.#commands.set(name.replace("|", " ").toUpperCase(), {
        summary: `${doc.get("summary") ?? ""}`,
        since: `${doc.get("since") ?? ""}`,
        group: `${doc.get("group") ?? ""}`,
        syntax: listElements(doc.get("arguments")).map(argumentSyntax).join(" "),
      });
      this.#add(doc.get("subcommands"));
    }
  }

  /** What the words typed so far may become: whole lines, in order. */
  complete(line: string): string[] {
    const typed = line.toUpperCase();
    const words = typed.split(" ").length;
    return [...this.#commands.keys()]
      .filter((name) => name.startsWith(typed) && name.split(" ").length === words)
      .sort()
      .map((name) => (line === line.toLowerCase() ? name.toLowerCase() : name));
  }

  /** Returns the name and the arguments of the command that the line begins with. */
  syntax(line: string): string | undefined {
    const [first = "", second] = line.toUpperCase().split(/ +/, 2);
    const name = [`${first} ${second}`, first].find((each) => this.#commands.has(each));
    return name && `${name} ${this.#commands.get(name)!.syntax}`;
  }

  /** What HELP prints of a command, or of all that begin with its name; empty: there is none. */
  help(name: string): string {
    const wanted = name.toUpperCase();
    const found = [...this.#commands].filter(
      ([each]) => each === wanted || each.startsWith(`${wanted} `),
    );
    return found
      .map(([each, { summary, since, group, syntax }]) =>
        [`  ${each} ${syntax}`.trimEnd(), `  ${summary}`, `  since ${since}, ${group}`].join("\n"),
      )
      .join("\n\n");
  }
}
