/** A chart of uPlot that follows the theme and the width of its box. */
import { useEffect, useRef } from "preact/hooks";
import UPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { useTheme } from "../theme.ts";

export type PlotOptions = Omit<UPlot.Options, "width">;

/** Returns the value of a variable of style.css, which a canvas cannot use by its name. */
export const themeColour = (variable: string): string =>
  getComputedStyle(document.documentElement).getPropertyValue(variable).trim();

export function themedAxis(): UPlot.Axis {
  return {
    stroke: themeColour("--muted"),
    font: "11px system-ui, sans-serif",
    ticks: { show: false },
    grid: { stroke: themeColour("--border"), width: 1 },
  };
}

/** Returns the ref for the chart's box. A change of `look` builds the chart again, with new options. */
export function usePlot(optionsOf: () => PlotOptions, look: unknown, data: UPlot.AlignedData) {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | undefined>(undefined);
  const theme = useTheme();
  useEffect(() => {
    const element = box.current!;
    const options = optionsOf();
    const size = () => ({ width: element.clientWidth, height: options.height });
    const made = new UPlot({ ...options, ...size() }, data, element);
    const sizes = new ResizeObserver(() => made.setSize(size()));
    sizes.observe(element);
    plot.current = made;
    return () => {
      sizes.disconnect();
      made.destroy();
    };
  }, [theme, look]);
  useEffect(() => plot.current!.setData(data), [data]);
  return box;
}
