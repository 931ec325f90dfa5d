/** A chart of ratios as SVG: a bar for each, and a line at 1. It paints its own background, light or dark as the reader's system is. */

export const WIDTH = 760;
export const MARGIN = 16;
const BARS_LEFT = 390;
const BARS_WIDTH = 320;
const BARS_TOP = 66;
const ROW_HEIGHT = 17;
const GROUP_GAP = 9;
/** A longer bar is cut off, so that the others stay readable; its figure stands beside it. */
const RATIO_MAX = 4;

const STYLE = `
text { font: 12px system-ui, sans-serif; fill: #1f2328 }
.title { font-size: 14px; font-weight: 600 }
.ground { fill: #fff } .less { fill: #0969da } .more { fill: #d4760a }
line { stroke: #d1d9e0 } line.one { stroke: #1f2328; stroke-dasharray: 3 3 }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 }
  .ground { fill: #0d1117 } .less { fill: #4493f8 } .more { fill: #e3a03c }
  line { stroke: #3d444d } line.one { stroke: #e6edf3 }
}`;

export interface Bar {
  /** Shown at the first of the neighbours that have it. */
  readonly group: string;
  readonly label: string;
  readonly value: number;
}

export function text(x: number, y: number, content: string, attributes = ""): string {
  return `<text x="${x}" y="${y}"${attributes}>${Bun.escapeHTML(content)}</text>`;
}

export function barChart({ title, bars }: { title: string; bars: readonly Bar[] }): string {
  const scale = Math.min(RATIO_MAX, Math.max(1.25, ...bars.map(({ value }) => value)));
  const xOf = (value: number) =>
    BARS_LEFT + Math.round((Math.min(value, scale) / scale) * BARS_WIDTH);
  const shapes: string[] = [];
  let y = BARS_TOP - GROUP_GAP;
  for (const [i, { group, label, value }] of bars.entries()) {
    if (group !== bars[i - 1]?.group) {
      y += GROUP_GAP;
      shapes.push(
        `<line x1="${MARGIN}" x2="${WIDTH - MARGIN}" y1="${y - 6}" y2="${y - 6}"/>`,
        text(MARGIN, y + 11, group),
      );
    }
    shapes.push(
      text(BARS_LEFT - 8, y + 11, label, ' text-anchor="end"'),
      `<rect class="${value <= 1 ? "less" : "more"}" x="${BARS_LEFT}" y="${y}" width="${xOf(value) - BARS_LEFT}" height="13"/>`,
      text(WIDTH - MARGIN, y + 11, value.toFixed(value < 10 ? 2 : 1), ' text-anchor="end"'),
    );
    y += ROW_HEIGHT;
  }
  return chartDocument(title, y + MARGIN, [
    text(MARGIN, BARS_TOP - 14, "Shorter is better."),
    text(xOf(1), BARS_TOP - 14, "1 = the same", ' text-anchor="middle"'),
    ...shapes,
    `<line class="one" x1="${xOf(1)}" x2="${xOf(1)}" y1="${BARS_TOP - 8}" y2="${y}"/>`,
  ]);
}

export function chartDocument(title: string, height: number, shapes: readonly string[]): string {
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" role="img">`,
    `<title>${Bun.escapeHTML(title)}</title>`,
    `<style>${STYLE}\n</style>`,
    `<rect class="ground" width="${WIDTH}" height="${height}" rx="6"/>`,
    text(MARGIN, 26, title, ' class="title"'),
    ...shapes,
    "</svg>\n",
  ].join("\n");
}
