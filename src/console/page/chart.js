// Line charts of figures over time.

import { element, table, time } from "./dom.js";

const WIDTH = 600;
const HEIGHT = 140;

function shape(name, attributes) {
  const created = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) {
    created.setAttribute(key, value);
  }
  return created;
}

/**
 * A chart with a line for each name, and the table behind it. A row has a time in milliseconds and a number for each
 * line.
 */
export function chart(title, names, rows) {
  const first = rows[0][0];
  const duration = Math.max(rows.at(-1)[0] - first, 1);
  const highest = Math.max(1, ...rows.flatMap((row) => row.slice(1)));
  const image = shape("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": title });
  names.forEach((_, line) => {
    const point = (row) => {
      const x = ((row[0] - first) / duration) * WIDTH;
      const y = HEIGHT - 2 - (row[line + 1] / highest) * (HEIGHT - 4);
      return `${x.toFixed(1)},${y.toFixed(1)}`;
    };
    image.append(shape("polyline", { class: `line${line}`, points: rows.map(point).join(" ") }));
  });
  const keys = names.map((name, line) => element("span", { className: `key line${line}` }, name));
  const highestText = element("span", { className: "highest" }, `peak: ${highest.toLocaleString()}`);
  const { frame, add } = table(title, "Time", ...names.map((name) => `#${name}`));
  rows.forEach(([at, ...numbers]) => add(time(String(at)), ...numbers.map((number) => number.toLocaleString())));
  const figures = element("details", {}, element("summary", {}, "Data"), frame);
  return element("figure", {}, element("figcaption", {}, title, " ", ...keys, highestText), image, figures);
}
