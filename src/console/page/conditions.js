// The conditions of a search: in its form, in the URL, as a request, and as a command.

import { command, commandText } from "./api.js";
import { given } from "./changes.js";
import { choice, element, field, parameters, values } from "./dom.js";

const STARTS = {
  "": "Newest first",
  before: "Newest before a timestamp",
  scan: "Newest before a timestamp (full scan)",
  below: "Newest up to an offset",
  time: "From a timestamp",
  offset: "From an offset",
};

/** A form with the conditions of the URL. There, `key` is taken by the login. */
export function searchForm() {
  const further = [
    choice("Order", "start", STARTS),
    field("Time", "time", { type: "datetime-local", step: 1, required: true }),
    field("Offset", "offset", { inputMode: "numeric", pattern: "[0-9]{1,18}", placeholder: "0" }),
    field("Partition", "partition", { type: "number", min: 0, max: 2 ** 31 - 1, placeholder: "all" }),
    field("Key", "recordKey"),
    field("Header", "header", { placeholder: "name=value", pattern: ".+=.*" }),
    field("JSON field", "path", { placeholder: "customer.id=17", pattern: ".+=.*" }),
  ];
  const wanted = parameters();
  const open = innerWidth > 720 || further.some(({ control }) => control.name in wanted);
  const form = element(
    "form",
    { className: "search" },
    field("Contains text or /regex/", "text", { type: "search" }),
    element("details", { open }, element("summary", {}, "More conditions"), element("div", {}, ...further)),
    element("button", { className: "primary" }, "Search"),
  );
  wanted.time &&= new Date(wanted.time).toLocaleString("sv-SE").replace(" ", "T");
  for (const control of form.elements) {
    control.value = wanted[control.name] ?? "";
  }
  const { start, time, offset, partition } = form.elements;
  form.onchange = () => {
    time.parentNode.hidden = time.disabled = !["before", "scan", "time"].includes(start.value);
    offset.parentNode.hidden = offset.disabled = !["below", "offset"].includes(start.value);
    // Offsets of different partitions have nothing in common.
    partition.required = start.value === "below";
  };
  form.onchange();
  return form;
}

/** The values of the form. The time is in UTC, so that a URL means the same in every time zone. */
export function conditions(form) {
  const entered = { start: "", offset: "", ...values(form) };
  return { ...entered, time: entered.time && new Date(entered.time).toISOString() };
}

/** The first request of a search, and the command that prints all its records. */
export function searchOf(topic, { text, recordKey, header, path, start, time, offset, partition }) {
  const literal = text && `(?i)${text.replace(/[\\.+*?()|[\]{}^$#&~-]/g, "\\$&")}`;
  const [, pattern, ignoresCase] = text.match(/^\/(.+)\/(i?)$/) ?? [];
  const filter = given({
    grep: pattern ? `${ignoresCase && "(?i)"}${pattern}` : literal,
    key: recordKey,
    header,
    field: path,
  });
  const [ms, at] = [Date.parse(time), BigInt(offset)];
  const [range, from, until] = {
    "": [{ start: "newest" }, "start"],
    before: [{ start: { before: ms } }, "start", `@${ms}`],
    scan: [{ start: "newest", before: ms }, "start", `@${ms}`],
    below: [{ start: { below: { [Number(partition)]: String(at + 1n) } } }, "start", at + 1n],
    time: [{ start: { time: ms }, since: ms }, `@${ms}`],
    offset: [{ start: { offset: String(at) } }, String(at)],
  }[start];
  const options = [...given({ from, until, partition }), ...(until ? [] : ["--exit"]), ...filter];
  return {
    query: { topic, filter, partition: partition === "" ? null : Number(partition), ...range },
    isForward: from !== "start",
    command: commandText(command(["consume"], options, topic)),
  };
}
