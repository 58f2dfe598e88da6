// Builds the page. All text is set as text, so that records and names cannot become a part of the page.

/** An element with these properties and children. Strings become text, and false or absent children are left out. */
export function element(name, properties = {}, ...children) {
  return replace(Object.assign(document.createElement(name), properties), ...children);
}

export function replace(parent, ...children) {
  parent.replaceChildren(...children.filter((child) => child || child === 0));
  return parent;
}

export function button(title, act, className = "") {
  return element("button", { type: "button", className, onclick: act }, title);
}

export function link(text, ...path) {
  return element("a", { href: `#/${path.map(encodeURIComponent).join("/")}` }, text);
}

/** A labelled field of a form. */
export function field(title, name, properties = {}, kind = "input") {
  const own = { name, autocomplete: "off", spellcheck: false, ...properties };
  return element("label", {}, title, element(kind, own));
}

/** A labelled choice between values, each with its text. */
export function choice(title, name, values) {
  const options = Object.entries(values).map(([value, text]) => element("option", { value }, text));
  return element("label", {}, title, element("select", { name }, ...options));
}

/** The values of a form by the names of its fields. */
export function values(form) {
  return Object.fromEntries(new FormData(form));
}

export function checkbox(title, properties = {}) {
  return element("label", { className: "check" }, element("input", { type: "checkbox", ...properties }), title);
}

/** A state or kind. The tone is good, warning, bad or info. */
export function badge(text, tone = "", title = "") {
  return element("span", { className: `badge ${tone}`, title }, text);
}

/** A bar of parts, each with its share of the whole and its tone. Without a title, it only repeats a nearby figure. */
export function bar(title, ...parts) {
  const part = ([share, className]) => {
    const filled = element("span", { className, hidden: !(share > 0) });
    filled.style.width = `${100 * share}%`;
    return filled;
  };
  return element("span", { className: "bar", role: title && "img", title }, ...parts.map(part));
}

export function notice(...content) {
  return element("p", { className: "notice" }, ...content);
}

export function note(...content) {
  return element("p", { className: "note" }, ...content);
}

/** The parts of a message, in which commands are between backticks. */
export function withCode(text) {
  return text.split(/`([^`]+)`/).map((part, nth) => (nth % 2 === 0 ? part : element("code", {}, part)));
}

export function actions(...content) {
  return element("div", { className: "actions" }, ...content);
}

export function pageHead(title, ...buttons) {
  return element("div", { className: "head" }, element("h1", {}, title), actions(...buttons));
}

export function section(title, ...content) {
  return element("section", {}, element("h2", {}, title), ...content);
}

/** Key figures, each with a title, a value and an optional detail. */
export function figures(...all) {
  const figure = ([title, value, detail]) =>
    element("div", {}, element("dt", {}, title), element("dd", {}, value, element("small", {}, detail)));
  return element("dl", { className: "figures" }, ...all.filter(Boolean).map(figure));
}

/** Shows links to the sections below `path`, and the chosen section. Each has a name, a title and a function. */
export function tabs(view, path, chosen, sections) {
  const offered = sections.filter(Boolean);
  const current = offered.find(([name]) => name === chosen) ?? offered[0];
  const links = offered.map(([name, title]) =>
    Object.assign(link(title, ...path, name), { ariaCurrent: name === current[0] ? "page" : null }),
  );
  const content = element("div");
  view.append(element("nav", { className: "tabs", ariaLabel: "Sections" }, ...links), content);
  return current[2](content);
}

/** The parameters of the page, which follow `?` in its URL. */
export function parameters() {
  return Object.fromEntries(new URLSearchParams(location.hash.replace(/^[^?]*/, "")));
}

/** Changes parameters without loading the page again. Empty values are removed. */
export function setParameters(changed) {
  const all = Object.entries({ ...parameters(), ...changed }).filter(([, value]) => value);
  history.replaceState(
    null,
    "",
    `${location.hash.split("?")[0]}${all.length > 0 ? "?" : ""}${new URLSearchParams(all)}`,
  );
}
