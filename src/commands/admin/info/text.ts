/** Formats the text of INFO: sections of `name:value` lines, with numbers as Redis prints them. */

export type InfoField = readonly [name: string, value: string | number];

interface FormattedSection {
  readonly fields: readonly InfoField[];
  /** The head, a line for each field, and an empty one. */
  readonly lines: string[];
  readonly text: string;
}

/** By head. Most lines never change, and a comparison costs less than formatting (`bench commands --only info`). */
const lastSections = new Map<string, FormattedSection>();

export function sectionText(head: string, fields: readonly InfoField[]): string {
  const known = lastSections.get(head);
  const last = known?.fields.length === fields.length ? known : undefined;
  const lines = last?.lines ?? [`# ${head}`, ...fields.map(() => ""), ""];
  let text = last?.text;
  for (let at = 0; at < fields.length; at++) {
    const field = fields[at]!;
    const old = last?.fields[at];
    if (old?.[0] === field[0] && old[1] === field[1]) continue;
    lines[at + 1] = `${field[0]}:${field[1]}`;
    text = undefined;
  }
  text ??= lines.join("\r\n");
  lastSections.set(head, { fields, lines, text });
  return text;
}

const UNITS = ["K", "M", "G", "T", "P"];

/** Formats bytes as 512B, 1.50K or 3.20G. */
export function humanBytes(bytes: number): string {
  if (bytes < 1024) return `${bytes}B`;
  let value = bytes / 1024;
  let unit = 0;
  while (value >= 1024 && unit + 1 < UNITS.length) {
    value /= 1024;
    unit++;
  }
  return `${value.toFixed(2)}${UNITS[unit]}`;
}

/** Returns two fields for a size: as a number of bytes, and as humanBytes(). */
export function sizeFields(name: string, bytes: number): InfoField[] {
  return [
    [name, bytes],
    [`${name}_human`, humanBytes(bytes)],
  ];
}

export function percentText(part: number, whole: number): string {
  return `${whole === 0 ? "0.00" : ((part / whole) * 100).toFixed(2)}%`;
}

const zeroFields = new Map<string, readonly InfoField[]>();

/** Returns a field with the value 0 for each of the names, which are divided by spaces. REQUIRES: `names` is a constant. */
export function zeros(names: string): readonly InfoField[] {
  if (!zeroFields.has(names))
    zeroFields.set(
      names,
      names.split(" ").map((name) => [name, 0]),
    );
  return zeroFields.get(names)!;
}

/** Returns a text without the line ends that would end a field or an error reply. */
export function oneLine(text: string): string {
  return text.replace(/[\r\n]+/g, " ");
}
