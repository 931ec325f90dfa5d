/** Formats the text of INFO: sections of `name:value` lines, with numbers as Redis prints them. */

export type InfoField = readonly [name: string, value: string | number];

export function sectionText(head: string, fields: readonly InfoField[]): string {
  let text = `# ${head}\r\n`;
  for (const field of fields) text += `${field[0]}:${field[1]}\r\n`;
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

/** Returns a field with the value 0 for each of the names, which are divided by spaces. */
export function zeros(names: string): InfoField[] {
  return names.split(" ").map((name) => [name, 0]);
}

/** Returns a text without the line ends that would end a field or an error reply. */
export function oneLine(text: string): string {
  return text.replace(/[\r\n]+/g, " ");
}
