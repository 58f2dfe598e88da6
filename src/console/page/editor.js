// Produces one record.

import { command, run } from "./api.js";
import { change, given, submitted } from "./changes.js";
import { actions, button, checkbox, element, field, note } from "./dom.js";
import { latestFormat } from "./schemas.js";

function headerRow() {
  const row = actions(
    field("Header name", "", { required: true }),
    field("Header value", ""),
    button("Remove", () => row.remove()),
  );
  return row;
}

/** A checkbox that is ticked if the subject has a schema that the node can encode. Otherwise the plan still warns. */
function encoding(topic, part) {
  const box = checkbox(`Encode the JSON ${part} with the latest schema of ${topic}-${part}`);
  run(command(["schema", "list"], [], `${topic}-${part}`)).then(
    // Unlike `checked`, this does not override the user's choice.
    ({ tables }) => (box.control.defaultChecked = ["AVRO", "PROTOBUF"].includes(latestFormat(tables[0]))),
    () => {},
  );
  return box;
}

export function recordEditor(view, { name, isSchedule }) {
  const value = field("Value", "", { rows: 10 }, "textarea");
  const onchange = ({ target }) => {
    value.control.disabled = target.checked;
  };
  const tombstone = checkbox("Tombstone (null value)", { onchange });
  const encodings = { "--encode": encoding(name, "value"), "--encode-key": encoding(name, "key") };
  const headers = element("div", { className: "fields" });
  const plan = ({ key, partition }) => {
    const pairs = [...headers.children].map((row) => row.querySelectorAll("input"));
    const record = {
      key: key || null,
      value: tombstone.control.checked ? null : value.control.value,
      headers: pairs.map(([name, value]) => ({ key: name.value, value: value.value })),
    };
    const encoded = Object.keys(encodings).filter((option) => encodings[option].control.checked);
    const options = [...given({ input: "json", partition }), ...encoded];
    return change("Produce the record", command(["produce"], options, name), {
      records: JSON.stringify(record),
    });
  };
  const addHeader = () => headers.appendChild(headerRow()).querySelector("input").focus();
  const form = submitted(
    "fields editor",
    plan,
    actions(
      field("Key", "key", { placeholder: "null" }),
      field("Partition", "partition", { type: "number", min: 0, placeholder: "by key" }),
    ),
    value,
    tombstone,
    ...Object.values(encodings),
    isSchedule &&
      note("To delay delivery, add the header drave.delay.ms with a value such as 1h. A tombstone cancels a key."),
    headers,
    actions(button("Add a header", addHeader), element("button", { className: "primary" }, "Show the plan")),
  );
  view.append(form);
}
