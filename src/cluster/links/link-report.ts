/**
 * The two messages of the trials of links (link-trials.ts).
 *
 *     long message   the number of its trial as a double, little-endian; then LONG_BYTES of random bytes as a second part
 *     report         a LinkReport as JSON. It names only members and its receiver, so it fits one small packet
 *
 * A later version may add fields to a report.
 */

export const LONG_BYTES = 64 * 1024;
const NUMBER_BYTES = 8;

/**
 *     passed       the long message has arrived
 *     lost         the receiver answers, but gets no bytes of the long message
 *     unanswered   there is no connection to the receiver
 */
const LINK_OUTCOMES = ["passed", "lost", "unanswered"] as const;
export type LinkOutcome = (typeof LINK_OUTCOMES)[number];

/** Bytes that have come from a peer on the two connections for frames: the one that it has dialled, and the one that it has accepted. */
export type HeardBytes = readonly [dialled: number, accepted: number];

/** What a node could do for its set under another writer. */
export interface Fitness {
  /** It is a member with a complete log, a sound disk and a session with the coordinator. */
  readonly isFit: boolean;
  /** Its log has frames that are not durable yet, or waits for something. */
  readonly hasBacklog: boolean;
  /** It has given up the role, or has been cut off, a short while ago. */
  readonly isOnProbation: boolean;
}

export interface LinkReport extends Fitness {
  /** "report": the receiver answers with its own. "trials": it also tries its links again. */
  readonly wants: "nothing" | "report" | "trials";
  /** The number of the last long message from the receiver; 0 if there was none. */
  readonly arrived: number;
  readonly heardBytes: HeardBytes;
  /** The last outcome of the link to each node, and its age. */
  readonly links: readonly (readonly [nodeId: string, outcome: LinkOutcome, ageMs: number])[];
}

export function encodeTrialNumber(number: number): Uint8Array {
  const bytes = Buffer.alloc(NUMBER_BYTES);
  bytes.writeDoubleLE(number);
  return bytes;
}

/** Returns the number of a long message's trial; undefined if the parts are no such message. */
export function decodeLong([head, padding]: readonly Uint8Array[]): number | undefined {
  if (head?.length !== NUMBER_BYTES || padding === undefined) return undefined;
  const number = new DataView(head.buffer, head.byteOffset).getFloat64(0, true);
  return Number.isSafeInteger(number) ? number : undefined;
}

export function encodeReport(report: LinkReport): Uint8Array {
  return Buffer.from(JSON.stringify(report));
}

/** Returns undefined if the bytes are no report. */
export function decodeReport(bytes: Uint8Array): LinkReport | undefined {
  let report: Partial<Record<keyof LinkReport, unknown>> | null;
  try {
    report = JSON.parse(new TextDecoder().decode(bytes));
  } catch {
    return undefined;
  }
  const { wants, arrived, heardBytes, links, isFit, hasBacklog, isOnProbation } = report ?? {};
  const isReport =
    typeof wants === "string" &&
    [isFit, hasBacklog, isOnProbation].every((flag) => typeof flag === "boolean") &&
    Array.isArray(heardBytes) &&
    [arrived, heardBytes[0], heardBytes[1]].every(Number.isSafeInteger) &&
    Array.isArray(links) &&
    links.every(isLink);
  return isReport ? (report as LinkReport) : undefined;
}

function isLink(link: unknown): boolean {
  if (!Array.isArray(link)) return false;
  return typeof link[0] === "string" && LINK_OUTCOMES.includes(link[1]) && link[2] >= 0;
}
