/** Light or dark: as the system, unless the user has chosen the other one. `<html data-theme>` always has the theme in use. */
import { useEffect, useState } from "preact/hooks";
import { readStored, writeStored } from "./stored.ts";

export type ConsoleTheme = "light" | "dark";

const CHANGED = "dkv-theme";
const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const ofSystem = (): ConsoleTheme => (prefersDark.matches ? "dark" : "light");
const inUse = () => document.documentElement.dataset["theme"] as ConsoleTheme;

function show(theme: string): void {
  document.documentElement.dataset["theme"] = theme;
  dispatchEvent(new Event(CHANGED));
}

export function restoreTheme(): void {
  const restore = () => show(readStored("browser", "theme") ?? ofSystem());
  prefersDark.addEventListener("change", restore);
  restore();
}

export function switchTheme(): void {
  const theme = inUse() === "dark" ? "light" : "dark";
  writeStored("browser", "theme", theme === ofSystem() ? undefined : theme);
  show(theme);
}

/** Renders the component again when the theme changes. A canvas needs that to read its colours again. */
export function useTheme(): ConsoleTheme {
  const [theme, setTheme] = useState(inUse);
  useEffect(() => {
    const update = () => setTheme(inUse());
    addEventListener(CHANGED, update);
    update();
    return () => removeEventListener(CHANGED, update);
  }, []);
  return theme;
}
