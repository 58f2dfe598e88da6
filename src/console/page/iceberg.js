// The Iceberg table of a topic.

import { command, keepCurrent, run } from "./api.js";
import { changeButton, changeForm } from "./changes.js";
import { actions, badge, choice, element, figures, note, replace, section } from "./dom.js";
import { count, size } from "./format.js";
import { named } from "./table.js";

const TONES = { on: "good", retrying: "warning", dropping: "warning" };

const VALUE_KINDS = { schema: "The columns of their schema", text: "One text column", bytes: "One binary column" };

const INTRODUCTION =
  "A table keeps this topic's records in the object store, in the Apache Iceberg format. DuckDB, pandas and warehouses query it with SQL.";

function controls(topic, may, state) {
  const create = ({ value }) => command(["table", "create"], [`--value=${value}`], topic);
  const off = command(["topic", "set"], [], topic, "drave.table.value=none");
  const isOn = ["on", "retrying"].includes(state);
  const kind = choice("Values become", "value", VALUE_KINDS);
  return actions(
    may.topic("AlterConfigs") && !isOn && changeForm("Turn on the table", [kind], create, "primary"),
    may.topic("AlterConfigs") && isOn && changeButton("Turn off", off),
    may.topic("Delete") &&
      (isOn || state === "off") &&
      changeButton("Drop the table", command(["table", "drop"], [], topic), { isDangerous: true, name: topic }),
  );
}

function details(result) {
  const [row] = named(result);
  const { location, columns, gaps, sql } = result.facts.table;
  return [
    figures(
      ["State", badge(row.state, TONES[row.state]), row.value && `values: ${row.value}`],
      ["Lag", count(row.lag), "offsets; a query converts them first"],
      ["Rows", count(row.rows), `${count(row.undecoded)} undecoded`],
      ["Size", size(row.size_bytes), `files: ${count(row.files)}`],
    ),
    row.problem && note(`The last attempt failed: ${row.problem}`),
    gaps.length > 0 && section("Gaps", ...gaps.map((gap) => note(gap))),
    section("Query it in DuckDB", element("pre", {}, sql.join("\n"))),
    columns.length > 0 && section("Columns", note(columns.map((column) => column.join(" ")).join(", "))),
    location && section("Location", element("code", {}, location)),
  ];
}

export function icebergTable(view, topic, may) {
  const [content, buttons] = [element("div"), element("div")];
  let shownState = null;
  view.append(content, buttons);
  return keepCurrent(view, async () => {
    const [all] = (await run(["table", "list"])).tables;
    const state = named(all).find((row) => row.table === topic)?.state;
    const shown = state && (await run(command(["table", "show"], [], topic))).tables[0];
    replace(content, ...(shown ? details(shown) : [note(INTRODUCTION)]));
    // A new button would lose the focus.
    if (state !== shownState) {
      shownState = state;
      replace(buttons, controls(topic, may, state));
    }
  });
}
