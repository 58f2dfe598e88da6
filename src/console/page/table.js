// Tables that sort and filter all their rows, and show one page of them.

import { keepCurrent, run } from "./api.js";
import { actions, button, element, field, link, note, parameters, replace, setParameters } from "./dom.js";
import { count, duration, size } from "./format.js";

const PAGE_ROWS = 100;
const NAMES = new Intl.Collator("en", { numeric: true });

/** A column. `value` returns the sort key of a row, and `show` the cell for that key and the row. */
export function text(title, value, show = (text) => text, more = {}) {
  return { title, value, show, kind: "", ...more };
}

export function number(title, value, show = count, more = {}) {
  return { title, value, show, kind: "number", ...more };
}

/** A column of names that link to their pages. */
export function linked(title, page, value = (row) => row.name, prefix = "") {
  return text(title, value, (name) => name !== null && link(prefix + name, page, name), { kind: "name" });
}

export function buttonColumn(buttons) {
  return { title: "", value: () => null, show: (_, row) => actions(...buttons(row)), kind: "buttons" };
}

/** An empty table. On a narrow screen each row becomes a card, whose cells are labelled with their titles. */
export function tableFrame(columns) {
  const heads = columns.map(({ title, kind, hint = "" }) =>
    element("th", { scope: "col", className: kind, title: hint }, title),
  );
  const body = element("tbody");
  const table = element("table", {}, element("thead", {}, element("tr", {}, ...heads)), body);
  const rowOf = (row) => {
    const cells = columns.map(({ title, kind, value, show }) => {
      const cell = element("td", { className: kind }, show(value(row) ?? null, row));
      cell.dataset.title = title;
      return cell;
    });
    return element("tr", {}, ...cells);
  };
  return { frame: element("div", { className: "scroll" }, table), heads, body, rowOf };
}

function loading() {
  return element("p", { className: "note loading" }, "Loading…");
}

/** Unknown values come last in both directions. */
function sorted(rows, { value, kind }, sign) {
  const compare = kind === "number" ? (a, b) => a - b : NAMES.compare;
  const keyed = rows.map((row) => [value(row) ?? null, row]);
  keyed.sort(([a], [b]) => (a === null || b === null ? (a === null) - (b === null) : sign * compare(a, b)));
  return keyed.map(([, row]) => row);
}

/**
 * Returns an element with the method `set`, which replaces the rows. `sort` is the title of a column, with a leading
 * minus for descending order. With `findIn`, which returns the searchable text of a row, the table has a filter field
 * and keeps its state in the URL.
 */
export function dataTable(columns, { sort = "", empty = "None.", findIn, tools = [] } = {}) {
  const { frame, heads, body, rowOf } = tableFrame(columns);
  const state = { sort, find: "", ...(findIn && parameters()), page: 0 };
  const footer = element("div", { className: "footer" }, loading());
  let rows = [];
  const change = (changed) => {
    Object.assign(state, { page: 0 }, changed);
    if (findIn) {
      setParameters({ sort: state.sort, find: state.find });
    }
    draw();
  };
  const [previous, next] = [-1, 1].map((step) =>
    button(step < 0 ? "Previous" : "Next", () => change({ page: state.page + step })),
  );
  const draw = () => {
    const isDescending = state.sort.startsWith("-");
    const column = columns.find(({ title }) => title && title === state.sort.replace(/^-/, ""));
    heads.forEach((head, at) => {
      head.ariaSort = columns[at] === column ? (isDescending ? "descending" : "ascending") : null;
    });
    const wanted = state.find.trim().toLowerCase();
    const found = wanted === "" ? rows : rows.filter((row) => findIn(row).toLowerCase().includes(wanted));
    state.page = Math.max(0, Math.min(state.page, Math.ceil(found.length / PAGE_ROWS) - 1));
    const first = state.page * PAGE_ROWS;
    const shown = (column ? sorted(found, column, isDescending ? -1 : 1) : found).slice(first, first + PAGE_ROWS);
    const href = body.contains(document.activeElement) && document.activeElement.href;
    replace(body, ...shown.map(rowOf));
    [...body.querySelectorAll("a")].find((same) => same.href === href)?.focus({ preventScroll: true });
    frame.hidden = shown.length === 0;
    footer.firstChild.className = frame.hidden ? "empty" : "note";
    const range = `${count(first + 1)}–${count(first + shown.length)} of ${count(found.length)}`;
    replace(footer.firstChild, frame.hidden ? (rows.length === 0 ? empty : "Nothing matches the filter.") : range);
    previous.disabled = first === 0;
    next.disabled = first + PAGE_ROWS >= found.length;
    previous.hidden = next.hidden = found.length <= PAGE_ROWS;
    footer.hidden = next.hidden && !frame.hidden && !findIn;
  };
  columns.forEach(({ title, kind }, at) => {
    const [usual, reverse] = kind === "number" ? [`-${title}`, title] : [title, `-${title}`];
    replace(heads[at], title && button(title, () => change({ sort: state.sort === usual ? reverse : usual })));
  });
  frame.hidden = previous.hidden = next.hidden = true;
  footer.append(previous, next);
  const oninput = ({ target }) => change({ find: target.value });
  const filter = findIn && field("Filter", "find", { type: "search", value: state.find, oninput });
  let known = "";
  const set = (next) => {
    const text = JSON.stringify(next);
    // Unchanged rows keep the focus and open editors.
    if (known !== text) {
      [rows, known] = [next, text];
      draw();
    }
  };
  return element("div", { set }, filter && element("div", { className: "tools" }, filter, ...tools), frame, footer);
}

/** The name of a command's column can end with a unit. */
function resultColumn(name, rows) {
  const words = name
    .replace(/_(bytes|ms)$/, "")
    .replaceAll("_", " ")
    .replace(/^ip$/, "IP");
  const title = words[0].toUpperCase() + words.slice(1);
  const value = (row) => (Array.isArray(row[name]) ? row[name].join(", ") : row[name]);
  if (["topic", "mirror", "subject"].includes(name)) {
    return linked(title, `${name}s`, value);
  }
  const isNumber = (value) => typeof value === "string" && /^-?\d+(\.\d+)?$/.test(value);
  const known = rows.map((row) => row[name]).filter((value) => value !== null);
  if (known.length === 0 || !known.every(isNumber)) {
    return text(title, value, (text) => String(text ?? "–"), { kind: "wrap" });
  }
  const unit = { bytes: size, ms: duration, lag: count }[name.split("_").at(-1)];
  return number(title, value, (text) => (unit && text >= 0 ? unit(text && Number(text)) : (text ?? "–")));
}

export function named({ columns, rows }) {
  return rows.map((row) => Object.fromEntries(columns.map((column, at) => [column, row[at]])));
}

/**
 * The table of a command. `buttons` returns the buttons of a row, and `without` names columns to leave out. `cells` has
 * functions that show the values of some columns, and `titles` other titles, both by the names of the columns.
 */
export function resultTable(result, { buttons, without = [], cells = {}, titles = {}, ...options } = {}) {
  const rows = named(result);
  const column = (name) => ({
    ...resultColumn(name, rows),
    ...(cells[name] && { show: cells[name], kind: "" }),
    ...(titles[name] && { title: titles[name] }),
  });
  const columns = result.columns.filter((name) => !without.includes(name)).map(column);
  const table = dataTable(buttons ? [...columns, buttonColumn(buttons)] : columns, options);
  table.set(rows);
  return table;
}

/** The output of a command, kept current. `headings` selects the lines above its table. `updated` gets each result. */
export function commandTable(words, { headings = ({ heading }) => heading, updated, interval, ...options } = {}) {
  const [facts, place] = [element("div"), element("div", {}, loading())];
  const part = element("div", {}, facts, place);
  let shape = null;
  const update = async () => {
    const {
      lines,
      tables: [result],
    } = await run(words);
    updated?.(result);
    replace(facts, ...headings(result).map((line) => note(line)));
    // The values decide which columns are numbers.
    const rows = named(result);
    const kinds = result.columns.map((name) => resultColumn(name, rows).kind).join();
    if (kinds !== shape) {
      shape = kinds;
      replace(place, resultTable(result, options));
    }
    place.firstChild.set(rows);
    return lines;
  };
  keepCurrent(part, update, interval);
  return part;
}
