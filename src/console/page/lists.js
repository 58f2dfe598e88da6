// Long lists, and forms for changes.

import { attempt, change } from "./api.js";
import { button, element, field, table, values } from "./dom.js";

/**
 * A page with a long list, and a field that selects rows by a part of their names. `load` returns the rows from a name
 * on, and the name of the next one.
 */
export async function listPage(view, title, columns, load) {
  const find = field("Name contains ", "find", { type: "search" });
  const input = find.querySelector("input");
  const state = element("p", { role: "status" });
  const list = element("div");
  view.append(element("h1", {}, title), find, state, list);
  const fill = async (from, shown = table(title, ...columns)) => {
    const wanted = input.value.trim();
    const { rows, next } = await load(wanted, from);
    if (wanted !== input.value.trim()) {
      return;
    }
    rows.forEach((cells) => shown.add(...cells));
    list.replaceChildren(shown.frame);
    const number = shown.body.rows.length;
    state.textContent = next === null ? `${number} found` : `Showing the first ${number}`;
    if (next !== null) {
      list.append(button("Show more", () => attempt(view, () => fill(next, shown))));
    }
  };
  input.addEventListener("input", () => attempt(view, () => fill("")));
  await fill("");
}

/**
 * A part of the page with the data that `load` returns, as `build` makes elements of them. Returns it with a function that
 * loads them again. Unchanged data stay, so that selected text stays selected.
 */
export function refreshed(load, build) {
  const part = element("div");
  let shown = "";
  const fill = async () => {
    const data = await load();
    if (shown !== JSON.stringify(data)) {
      shown = JSON.stringify(data);
      part.replaceChildren(...build(data));
    }
  };
  return { part, fill };
}

/** The rows of `drave status`. */
export function problemList(rows) {
  const item = ([problem, consequence, remedy]) =>
    element("li", {}, element("strong", {}, problem), element("p", {}, consequence), element("p", {}, remedy));
  return element("ul", { className: "problems" }, ...rows.map(item));
}

/** Calls `update` again and again, as long as this part of the page is shown. */
export async function repeat(part, interval, update) {
  while (part.isConnected) {
    if (!document.hidden) {
      await attempt(part, update);
    }
    await new Promise((resolve) => setTimeout(resolve, interval));
  }
}

/**
 * A form for a change, behind a line that opens it. `build` turns the values of the fields into the words of a command,
 * or into an object with `words` and options of `change`.
 */
export function changeForm(title, fields, build, done = () => {}) {
  const form = element("form", { className: "search" }, ...fields, element("button", {}, "Show the plan"));
  const part = element("details", {}, element("summary", {}, title), form);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    attempt(part, () => {
      const built = build(values(form));
      const { words, ...options } = Array.isArray(built) ? { words: built } : built;
      return change(part, title, words, { done, ...options });
    });
  });
  return part;
}

/** A button for a change without further fields. Its plan appears below. */
export function changeButton(title, words, done = () => {}) {
  const part = element("div", { className: "change" });
  part.append(button(title, () => attempt(part, () => change(part, title, words, { done }))));
  return part;
}

/** The words that are separated by spaces or commas. */
export function wordsOf(text) {
  return text.split(/[\s,]+/).filter((word) => word !== "");
}
