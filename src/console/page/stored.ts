/** What the page keeps in the browser. A browser may refuse storage; the page then forgets at each reload. */

/** `tab` lasts until the tab is closed. */
type Lifetime = "tab" | "browser";

const storageOf = (lifetime: Lifetime) => (lifetime === "tab" ? sessionStorage : localStorage);
/** One proxy may serve several consoles, each under its own path. */
const keyOf = (name: string) => `dkv ${location.pathname} ${name}`;

export function readStored(lifetime: Lifetime, name: string): string | undefined {
  try {
    return storageOf(lifetime).getItem(keyOf(name)) ?? undefined;
  } catch {
    return undefined;
  }
}

/** Removes the entry if `value` is undefined. */
export function writeStored(lifetime: Lifetime, name: string, value: string | undefined): void {
  try {
    if (value === undefined) storageOf(lifetime).removeItem(keyOf(name));
    else storageOf(lifetime).setItem(keyOf(name), value);
  } catch {
    // The value then lasts as long as the page.
  }
}
