/**
 * The form of the rows of the benchmark commands. A row is one command on one data set at one size.
 *
 * A row runs in passes of up to REQUESTS_MAX requests, which take the keys in turn. A pass sends all requests of each
 * `before`, then of the command, then of each `after`. Only the command is measured. The other steps keep the data at its size.
 *
 * A template has words with spaces between them, or in single quotes. The word `;` begins another command.
 *
 *     <key>     a key of the data set         <at>      the position of an element; a pass takes each once at most
 *     <next>    the key after it              <member>  the name of that element
 *     <result>  a destination for that key    <n>       a number that grows with each request and pass
 *     <new>     a name for this request       <reply>   the reply of the previous step, or the last item of it
 */

export const REQUESTS_MAX = 2048;

export interface DataSize {
  readonly name: "small" | "middle";
  readonly keys: number;
  /** Elements of a collection. */
  readonly elements: number;
  /** Length of a string. */
  readonly bytes: number;
  /** Elements that a command names or returns, if it takes several. */
  readonly several: number;
  readonly requestsMax: number;
}

export const DATA_SIZES: readonly DataSize[] = [
  {
    name: "small",
    keys: REQUESTS_MAX,
    elements: 10,
    bytes: 100,
    several: 5,
    requestsMax: REQUESTS_MAX,
  },
  {
    name: "middle",
    keys: 128,
    elements: 1000,
    bytes: 10_000,
    several: 100,
    requestsMax: REQUESTS_MAX,
  },
];

export interface RowOptions {
  /** Distinguishes the rows of one command. */
  readonly variant?: string;
  readonly before?: readonly string[];
  readonly after?: readonly string[];
  /** Matches the start of each reply. By default a reply must not be, or begin with, nil, 0, a negative number or an empty value. */
  readonly reply?: RegExp;
  /** Most requests in a pass. */
  readonly requestsMax?: number;
  /** The command has the flag `write`, but this form of it only reads. */
  readonly isRead?: true;
  /** dkv copies the value where Redis moves a pointer. The budget for the worst row leaves it out. */
  readonly isCopy?: true;
  /** Budget for the server CPU of a request. */
  readonly microsMax?: number;
  /** Budget for the ratio to the fastest peer. */
  readonly ratioMax?: number;
}

export interface CommandRow extends RowOptions {
  readonly template: string;
}

export interface DataSet {
  /** Describes the data with its size. */
  readonly title: string;
  /** Templates that run once on an empty server. */
  readonly once?: readonly string[];
  /** Templates that then run for each key. */
  readonly each?: readonly string[];
  /** A template whose reply no row may change. */
  readonly invariant?: string;
  readonly rows: readonly CommandRow[];
}

/** Data sets by name. A function returns undefined if its data does not have that size. */
export type DataSets = Readonly<Record<string, (size: DataSize) => DataSet | undefined>>;

export const row = (template: string, options: RowOptions = {}): CommandRow => ({
  template,
  ...options,
});

/** Returns a row for each of `commands`, which have commas between them and take the same arguments. */
export function rows(commands: string, args: string, options: RowOptions = {}): CommandRow[] {
  return commands.split(", ").map((command) => row(`${command} ${args}`, options));
}

export const ANY_COUNT: RowOptions = { reply: /^:\d/ };
export const ANY_ITEMS: RowOptions = { reply: /^\*[1-9]/ };
/** A cursor, and at least one item. */
export const SCANNED: RowOptions = { reply: /^\*[23]\r\n\$\d+\r\n\S+\r\n\*[1-9]/ };
export const CREATES: RowOptions = { after: ["DEL <new>"] };

export function times<T>(length: number, make: (index: number) => T): T[] {
  return Array.from({ length }, (_, index) => make(index));
}

export const spaced = (length: number, make: (index: number) => string): string =>
  times(length, make).join(" ");

export const memberAt = (index: number): string => `member:${`${index}`.padStart(5, "0")}`;

/** Returns letters and digits without a pattern, the same ones in each run. */
export function filler(bytes: number, seed = 0): string {
  const pieces = times(Math.ceil(bytes / 64), (at) => Bun.SHA384.hash(`${seed}:${at}`, "base64"));
  return pieces.join("").replace(/[+/]/g, "x").slice(0, bytes);
}

/** Digits of <n>. As seconds since 1970, it is a time after the year 2096. */
export const NUMBER_DIGITS = 10;

/** Returns the template of a value that differs in each request. */
export const newValue = (bytes: number): string => `<n>${filler(bytes - NUMBER_DIGITS, 1)}`;

/** Returns the words of each command of a template. */
export function commandsIn(template: string): string[][] {
  return template
    .split(" ; ")
    .map((command) =>
      [...command.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word),
    );
}
