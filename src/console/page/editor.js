// Produces one record.

import { command, run } from "./api.js";
import { change, given, submitted } from "./changes.js";
import { actions, button, checkbox, choice, element, field, note } from "./dom.js";
import { latestFormat, options } from "./schemas.js";

function headerRow() {
  const row = actions(
    field("Header name", "", { required: true }),
    field("Header value", ""),
    button("Remove", () => row.remove()),
  );
  return row;
}

/** Ticked if the node can encode the subject's schema; otherwise the plan warns. Several types add a choice. */
function encoding(topic, part, name) {
  const box = checkbox(`Encode the JSON ${part} with the latest schema of ${topic}-${part}`);
  const table = async (verb, ...flags) => (await run(command(["schema", verb], flags, `${topic}-${part}`))).tables[0];
  const load = async () => {
    // Unlike `checked`, this does not override the user's choice.
    box.control.defaultChecked = ["AVRO", "PROTOBUF"].includes(latestFormat(await table("list")));
    const types = (await table("show", "--types")).rows.flat();
    if (types.length > 1) {
      box.after(choice(`Type of the ${part}`, name, { "": "default", ...options(types) }));
    }
  };
  load().catch(() => {});
  return box;
}

export function recordEditor(view, { name, isSchedule }) {
  const value = field("Value", "", { rows: 10 }, "textarea");
  const onchange = ({ target }) => {
    value.control.disabled = target.checked;
  };
  const tombstone = checkbox("Tombstone (null value)", { onchange });
  const encodings = [encoding(name, "value", "message"), encoding(name, "key", "keyMessage")];
  const headers = element("div", { className: "fields" });
  const plan = ({ key, partition, message, keyMessage }) => {
    const pairs = [...headers.children].map((row) => row.querySelectorAll("input"));
    const record = {
      key: key || null,
      value: tombstone.control.checked ? null : value.control.value,
      headers: pairs.map(([name, value]) => ({ key: name.value, value: value.value })),
    };
    const flags = given({ input: "json", partition });
    if (encodings[0].control.checked) flags.push("--encode", ...given({ message }));
    if (encodings[1].control.checked) flags.push("--encode-key", ...given({ "key-message": keyMessage }));
    return change("Produce the record", command(["produce"], flags, name), {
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
    ...encodings,
    isSchedule &&
      note("To delay delivery, add the header drave.delay.ms with a value such as 1h. A tombstone cancels a key."),
    headers,
    actions(button("Add a header", addHeader), element("button", { className: "primary" }, "Show the plan")),
  );
  view.append(form);
}
