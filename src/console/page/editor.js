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

/** Whether the topic's values have a schema that the node can encode. Without an answer, the plan still warns. */
function isEncodable(topic) {
  return run(command(["schema", "list"], [], `${topic}-value`)).then(
    ({ tables }) => ["AVRO", "PROTOBUF"].includes(latestFormat(tables[0])),
    () => false,
  );
}

export function recordEditor(view, { name, isSchedule }) {
  const value = field("Value", "", { rows: 10 }, "textarea");
  const onchange = ({ target }) => {
    value.control.disabled = target.checked;
  };
  const tombstone = checkbox("Tombstone (null value)", { onchange });
  const encode = checkbox(`Encode the JSON value with the latest schema of ${name}-value`);
  // Unlike `checked`, this does not override the user's choice.
  isEncodable(name).then((defaultChecked) => Object.assign(encode.control, { defaultChecked }));
  const headers = element("div", { className: "fields" });
  const plan = ({ key, partition }) => {
    const pairs = [...headers.children].map((row) => row.querySelectorAll("input"));
    const record = {
      key: key || null,
      value: tombstone.control.checked ? null : value.control.value,
      headers: pairs.map(([name, value]) => ({ key: name.value, value: value.value })),
    };
    const options = [...given({ input: "json", partition }), ...(encode.control.checked ? ["--encode"] : [])];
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
    encode,
    isSchedule &&
      note("To delay delivery, add the header drave.delay.ms with a value such as 1h. A tombstone cancels a key."),
    headers,
    actions(button("Add a header", addHeader), element("button", { className: "primary" }, "Show the plan")),
  );
  view.append(form);
}
