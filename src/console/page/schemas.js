// The subjects of the built-in schema registry, their versions, and the differences between them.

import { attempt, command, keepCurrent, permissions, run } from "./api.js";
import { changeButton, changeForm, given, wordsOf } from "./changes.js";
import { actions, choice, element, field, note, pageHead, replace, section, values } from "./dom.js";
import { commandTable, resultTable } from "./table.js";

const INTERVAL = 30000;
const LEVELS = ["backward", "forward", "full"].flatMap((level) => [level, `${level}-transitive`]).concat("none");
/** By their names in the registry's API. */
export const FORMATS = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

/** The format of the latest active version in the table of `schema list`. */
export function latestFormat({ rows }) {
  return rows.findLast(([, , , state]) => state === "active")?.[2];
}

function formatChoice() {
  const formats = Object.entries(FORMATS).map(([name, text]) => [name.toLowerCase(), text]);
  return choice("Format", "format", Object.fromEntries(formats));
}

export function options(names) {
  return Object.fromEntries(names.map((name) => [name, name]));
}

function registration(name = "", formats = formatChoice()) {
  const fields = [
    field("Subject", "subject", { required: true, defaultValue: name, placeholder: "orders-value" }),
    formats,
    field("Schema", "schema", { required: true, rows: 14 }, "textarea"),
    field("References", "references", { placeholder: "name=subject@version" }),
  ];
  return changeForm("Register a schema", fields, ({ subject, format, schema, references }) => {
    const flags = [...given({ format }), ...wordsOf(references).flatMap((reference) => given({ reference }))];
    return { words: command(["schema", "add"], flags, subject, "-"), records: schema };
  });
}

export function subjectList(view) {
  const empty = "No schemas yet. Serializers register them on first use.";
  view.append(pageHead("Schemas", registration()));
  view.append(commandTable(["schema", "list"], { empty, interval: INTERVAL, findIn: (row) => row.subject }));
}

/** One version, or its difference from another one. */
function viewer(name, numbers) {
  const text = element("pre", { tabIndex: 0 });
  const versions = choice("Version", "version", options(numbers));
  const bases = choice("Compare with", "base", { "": "nothing", ...options(numbers) });
  [versions.control.value, bases.control.value] = [numbers.at(-1), ""];
  const show = async () => {
    const { base, version } = values(form);
    const names = [base, version].filter(Boolean).map((number) => `${name}@${number}`);
    const { lines } = await run(command(["schema", base ? "diff" : "show"], [], ...names));
    const tones = base ? { "+": "good", "-": "bad" } : {};
    const rows = lines.map((line) => element("span", { className: tones[line[0]] ?? "" }, `${line}\n`));
    replace(text, ...rows, rows.length === 0 && "No differences.");
  };
  const form = element("form", { onchange: () => attempt(form, show) }, actions(versions, bases), text);
  form.onchange();
  return section("Schema", form);
}

export async function subject(view, name) {
  const { subject: may } = await permissions({ subject: name });
  const words = (verb, flags = []) => command(["schema", verb], flags, name);
  const level = choice("Compatibility level", "compatibility", options(LEVELS));
  const formats = formatChoice();
  const changes = [
    may.includes("Write") && registration(name, formats),
    may.includes("AlterConfigs") && changeForm("Set compatibility", [level], (form) => words("set", given(form))),
    may.includes("Delete") && changeButton("Delete", words("delete"), { isDangerous: true }),
  ];
  const content = element("div");
  const part = element("div", {}, content);
  view.append(pageHead(`Subject ${name}`, ...changes), part);
  let shown = "";
  const update = async () => {
    const [table] = (await run(words("list"))).tables;
    if (shown !== JSON.stringify(table)) {
      shown = JSON.stringify(table);
      const current = table.facts.compatibility?.toLowerCase().replace("_", "-");
      for (const option of level.control.options) option.defaultSelected = option.value === current;
      const format = latestFormat(table)?.toLowerCase();
      for (const option of formats.control.options) option.defaultSelected = option.value === format;
      const numbers = table.rows.map(([version]) => version);
      replace(content, note(...table.heading), resultTable(table), viewer(name, numbers));
    }
  };
  keepCurrent(part, update, INTERVAL);
}
