// The settings of a topic, group or node, which are edited in place.

import { call, command, keepCurrent } from "./api.js";
import { change, changeButton, changeForm, submitted } from "./changes.js";
import { actions, badge, button, checkbox, element, field, note } from "./dom.js";
import { count, plural } from "./format.js";
import { buttonColumn, dataTable, text } from "./table.js";

const LONGEST = "9223372036854775807";
/** Each unit has its name, its suffix in a command, and its length. The longest one comes first. */
const TIMES = [
  ["day", "d", 86_400_000n],
  ["hour", "h", 3_600_000n],
  ["minute", "m", 60_000n],
  ["second", "s", 1000n],
];
const SIZES = ["TiB", "GiB", "MiB", "KiB"].map((name, nth) => [name, name, 1024n ** BigInt(4 - nth)]);

const SOURCES = {
  DEFAULT_CONFIG: "default",
  STATIC_BROKER_CONFIG: "node configuration",
  DYNAMIC_BROKER_CONFIG: "set for the node",
  DYNAMIC_DEFAULT_BROKER_CONFIG: "cluster default",
};

/** A value for reading and for typing, in the longest unit that represents it exactly. */
function withUnit({ name, unit }, value) {
  if (value === LONGEST || (value === "-1" && /retention\.|^drave\.(queue|schedule)\.max/.test(name))) {
    return ["unlimited", value];
  }
  if (unit === null || !/^\d+$/.test(value)) {
    return [value || "not set", value ?? ""];
  }
  const exact = (unit === "ms" ? TIMES : SIZES).find(([, , length]) => value > 0 && BigInt(value) % length === 0n);
  const [base, perSecond] = unit === "bytes.per.second" ? ["bytes", "/s"] : [unit, ""];
  if (exact === undefined) {
    return [`${count(value)} ${base}${perSecond}`, value];
  }
  const amount = String(BigInt(value) / exact[2]);
  return [unit === "ms" ? plural(amount, exact[0]) : `${count(amount)} ${exact[0]}${perSecond}`, amount + exact[1]];
}

function valueCell(value, row) {
  return element("span", { title: value ?? "" }, row.isSecret ? "hidden" : withUnit(row, value)[0]);
}

function nameCell(name, { description }) {
  const effect = description === "" ? "Accepted for compatibility with Kafka. It has no effect." : description;
  return element("div", {}, element("strong", {}, name), note(effect));
}

function editor(cell, { name, unit, value, choices, isSecret }, set) {
  const shown = cell.firstChild;
  const input =
    choices.length === 0
      ? element("input", { type: isSecret ? "password" : "text", autocomplete: "off", spellcheck: false })
      : element("select", {}, ...choices.map((choice) => element("option", {}, choice)));
  Object.assign(input, { name: "value", ariaLabel: name, value: withUnit({ name, unit }, value)[1] });
  const close = () => cell.replaceChildren(shown);
  const plan = ({ value }) => change("Change the setting", set(name, value), { done: close });
  const buttons = actions(element("button", { className: "primary" }, "Show the plan"), button("Cancel", close));
  cell.replaceChildren(submitted("fields", plan, input, buttons));
  input.focus();
  input.select?.();
}

/** `owner` is the resource type of `drave config`. */
export function settings(view, owner, resource, mayChange) {
  const set = (name, value) => command(["config", "set"], [], owner, resource, `${name}=${value}`);
  const buttons = (row) => {
    if (row.isReadOnly) {
      return [badge("static", "", "Change it in the node's configuration, and restart the node")];
    }
    const edit = ({ target }) => {
      const cell = target.closest("tr").cells[1];
      return cell.querySelector("form") ?? editor(cell, row, set);
    };
    return [
      row.isOwn && changeButton("Reset", command(["config", "set"], [`--reset=${row.name}`], owner, resource)),
      button("Edit", edit),
    ];
  };
  const source = (row) => (row.isOwn ? `changed for this ${owner}` : (SOURCES[row.source] ?? row.source));
  const columns = [
    text("Setting", (row) => row.name, nameCell, { kind: "name described" }),
    text("Value", (row) => row.value, valueCell, { kind: "wrap" }),
    text("Default", (row) => row.default, valueCell, { kind: "wrap" }),
    text("Source", source, (text, row) => (text === "default" ? text : badge(text, row.isOwn ? "info" : ""))),
    ...(mayChange ? [buttonColumn(buttons)] : []),
  ];
  let all = [];
  const draw = () => table.set(all.filter((row) => !changed.control.checked || source(row) !== "default"));
  const changed = checkbox("Hide defaults", { onchange: draw });
  const fields = [field("Setting", "name", { required: true }), field("Value", "value")];
  const unlisted =
    mayChange && owner === "node" && changeForm("Add a setting", fields, ({ name, value }) => set(name, value));
  const findIn = ({ name, description }) => `${name} ${description}`;
  const table = dataTable(columns, {
    findIn,
    tools: [changed, unlisted],
    empty: "All settings are at their defaults.",
  });
  view.append(table);
  keepCurrent(table, async () => {
    const rank = (row) => (row.isOwn ? 0 : 1 + (source(row) === "default") + 2 * (row.description === ""));
    all = (await call("settings", { [owner]: resource })).sort(
      (a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name),
    );
    draw();
  });
}
