/**
 * The uses for which an authority is trusted. `openssl x509 -trustout` writes them after the certificate, in a PEM block with the
 * label TRUSTED CERTIFICATE. The runtime ignores them.
 *
 *     SEQUENCE { SEQUENCE OF trusted uses OPTIONAL, [0] rejected uses OPTIONAL, alias … }
 *
 * As in OpenSSL, a rejection wins, and a list of trusted uses excludes all others.
 */

/** The kind of certificate that an authority may vouch for. */
export type TrustUse = "serverAuth" | "clientAuth";

const OBJECT_IDS: Record<TrustUse, string> = {
  serverAuth: "2b06010505070301",
  clientAuth: "2b06010505070302",
};
const ANY_USE = "551d2500";
const TRUSTED_TAG = 0x30;
const REJECTED_TAG = 0xa0;

/** Splits DER into its elements. Throws if one is cut off. */
function elementsOf(der: Buffer): { tag: number; content: Buffer }[] {
  const elements = [];
  for (let at = 0; at < der.length;) {
    const first = der.readUInt8(at + 1);
    const lengthBytes = first < 0x80 ? 0 : first - 0x80;
    const start = at + 2 + lengthBytes;
    const end = start + (first < 0x80 ? first : der.readUIntBE(at + 2, lengthBytes));
    if (end > der.length) throw new RangeError("an element of DER is cut off");
    elements.push({ tag: der[at]!, content: der.subarray(start, end) });
    at = end;
  }
  return elements;
}

/** Returns the uses that the bytes after a certificate deny; none if there are no bytes. Throws if they are damaged. */
export function deniedUses(settings: Buffer): TrustUse[] {
  const lists = elementsOf(elementsOf(settings)[0]?.content ?? settings);
  const has = (tag: number, use: TrustUse): boolean | undefined => {
    const list = lists.find((each) => each.tag === tag);
    const ids = list && elementsOf(list.content).map(({ content }) => content.toString("hex"));
    return ids?.some((id) => id === OBJECT_IDS[use] || id === ANY_USE);
  };
  const uses = Object.keys(OBJECT_IDS) as TrustUse[];
  return uses.filter((use) => has(REJECTED_TAG, use) === true || has(TRUSTED_TAG, use) === false);
}
