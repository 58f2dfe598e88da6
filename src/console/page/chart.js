// Line charts of the last hour, with one point per minute.

import { activity, keepCurrent } from "./api.js";
import { element, replace } from "./dom.js";
import { byteRate, clock, compact, count, duration, milliseconds, rate, size } from "./format.js";

const MINUTE = 60_000;
/** Pixels. */
const [HEIGHT, TOP, BOTTOM, LEFT, RIGHT] = [160, 10, 136, 62, 18];

const perSecond = (value) => `${compact(value)}/s`;

/** `axis` formats the axis labels, and `exact` the values. Each line has a function that reads a point. */
export const CHARTS = {
  bytes: {
    title: "Throughput",
    axis: byteRate,
    lines: { in: (at) => at.rates.bytesIn, out: (at) => at.rates.bytesOut },
  },
  records: {
    title: "Records",
    axis: perSecond,
    exact: rate,
    lines: { in: (at) => at.rates.recordsIn, out: (at) => at.rates.recordsOut },
  },
  progress: {
    title: "Records",
    axis: perSecond,
    exact: rate,
    lines: { produced: (at) => at.rates.recordsIn, committed: (at) => at.consumed },
  },
  lag: { title: "Consumer lag", axis: compact, exact: count, lines: { records: (at) => at.lag } },
  mirrorLag: { title: "Lag", axis: compact, exact: count, lines: { records: (at) => at.mirror?.records ?? null } },
  mirrorAge: {
    title: "Time since the copy was complete",
    axis: (seconds) => `${compact(seconds)} s`,
    exact: (seconds) => duration(seconds && 1000 * seconds),
    lines: { "slowest partition": (at) => (at.mirror ? at.mirror.behindMs / 1000 : null) },
  },
  latency: {
    title: "Request latency, p99 of the slowest node",
    axis: (ms) => (ms >= 1000 ? `${compact(ms / 1000)} s` : milliseconds(ms)),
    exact: milliseconds,
    lines: { produce: (at) => at.produceMs, fetch: (at) => at.fetchMs },
  },
  stored: { title: "Disk space used", axis: size, lines: { "all replicas": (at) => at.logBytes } },
  free: { title: "Free disk space", axis: size, lines: { "fullest disk": (at) => at.freeBytes } },
};

function shape(name, attributes, ...children) {
  const created = document.createElementNS("http://www.w3.org/2000/svg", name);
  Object.entries(attributes).forEach(([key, value]) => created.setAttribute(key, value));
  return replace(created, ...children);
}

/** Round values from zero to at least `highest`. */
function ticks(highest) {
  const power = 10 ** Math.floor(Math.log10(highest / 4));
  const step = power * [1, 2, 5, 10].find((factor) => 4 * factor * power >= highest);
  return Array.from({ length: Math.ceil(highest / step) + 1 }, (_, nth) => nth * step);
}

/** A line is interrupted where a value is unknown. A single value appears as a dot. */
function path(points, read, x, y) {
  const part = (point, nth) => {
    const joins = nth > 0 && read(points[nth - 1]) !== null && point.at - points[nth - 1].at === MINUTE;
    return read(point) === null ? "" : `${joins ? "L" : "M"}${x(point.at)},${y(read(point))}h0`;
  };
  return points.map(part).join("");
}

/** Returns an element with the method `set`, which replaces the points. */
function chart({ title, axis, exact = axis, lines }) {
  const readers = Object.values(lines);
  const image = shape("svg", { height: HEIGHT, role: "img", "aria-label": title, tabindex: 0 });
  const [legend, cursor] = [element("p", { className: "legend" }), shape("g", {})];
  let [points, pointed, x, y] = [[], null];
  const point = (at) => {
    pointed = at;
    const shown = points.find((point) => point.at === at) ?? points.at(-1);
    const key = ([name, read], nth) =>
      element("span", { className: `key line${nth}` }, `${name} `, element("b", {}, exact(read(shown))));
    replace(legend, ...Object.entries(lines).map(key), element("time", {}, clock(shown.at)));
    const dot = (read, nth) =>
      read(shown) !== null && shape("circle", { class: `line${nth}`, cx: x(shown.at), cy: y(read(shown)), r: 3.5 });
    const rule = shape("path", { class: "cursor", d: `M${x(shown.at)},${TOP}V${BOTTOM}` });
    replace(cursor, at !== null && rule, ...readers.map(dot));
  };
  const draw = () => {
    const [right, last] = [image.clientWidth - RIGHT, points.at(-1).at];
    const span = Math.max(last - points[0].at, 10 * MINUTE);
    const levels = ticks(Math.max(...points.flatMap((point) => readers.map((read) => read(point)))) || 4);
    x = (at) => right - ((last - at) / span) * (right - LEFT);
    y = (value) => BOTTOM - (value / levels.at(-1)) * (BOTTOM - TOP);
    const grid = levels.flatMap((level) => [
      shape("path", { class: "grid", d: `M${LEFT},${y(level)}H${right}` }),
      shape("text", { x: LEFT - 8, y: y(level) + 4, "text-anchor": "end" }, axis(level)),
    ]);
    const step = MINUTE * ([2, 5, 10, 15].find((minutes) => x(minutes * MINUTE) - x(0) > 48) ?? 30);
    for (let at = last - (last % step); at >= last - span; at -= step) {
      grid.push(shape("text", { x: x(at), y: HEIGHT - 6, "text-anchor": "middle" }, clock(at)));
    }
    const curves = readers.map((read, nth) =>
      shape("path", { class: `curve line${nth}`, d: path(points, read, x, y) }),
    );
    replace(image, ...grid, ...curves, cursor);
    point(pointed);
  };
  const withPoints = (act) => (event) => void (points.length > 0 && act(event));
  image.onpointermove = image.onpointerdown = withPoints(({ clientX }) => {
    const distance = ({ at }) => Math.abs(image.getBoundingClientRect().left + x(at) - clientX);
    point(points.reduce((a, b) => (distance(b) < distance(a) ? b : a)).at);
  });
  image.onmouseleave = image.onblur = withPoints(() => point(null));
  image.onkeydown = withPoints(({ key }) => {
    const next = (pointed ?? points.at(-1).at) + MINUTE * ({ ArrowLeft: -1, ArrowRight: 1 }[key] ?? 0);
    point(Math.min(Math.max(next, points[0].at), points.at(-1).at));
  });
  const set = (next) => {
    points = next;
    withPoints(draw)();
  };
  const figure = element(
    "figure",
    { set },
    element("figcaption", {}, title),
    replace(legend, "Waiting for the first sample…"),
    image,
  );
  new ResizeObserver(withPoints(draw)).observe(figure);
  return figure;
}

/** Charts that keep themselves current. `scope` returns the topics, the group and the mirror that they cover. */
export function charts(kinds, scope = () => ({})) {
  const all = kinds.map(chart);
  const part = element("div", {}, element("div", { className: "charts" }, ...all));
  keepCurrent(part, async () => {
    const { history, historyStarts, omissions } = await activity("history", scope());
    const points = Object.entries(history).map(([at, point]) => ({ ...point, at: Number(at) }));
    all.forEach((chart) => chart.set(points));
    const late = Object.entries(historyStarts).filter(([, start]) => start > points[0]?.at + MINUTE);
    return [
      ...late.map(([node, start]) => `The charts include node ${node} only since its start at ${clock(start)}.`),
      ...(omissions.length === 0
        ? []
        : [`The charts include only these nodes: ${Object.keys(historyStarts).join(", ")}.`]),
    ];
  });
  return part;
}
