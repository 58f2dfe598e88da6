// The list of mirrors, and the page of one mirror.

import { command, permissions } from "./api.js";
import { changeButton, changeForm, given, wordsOf } from "./changes.js";
import { field, note, pageHead } from "./dom.js";
import { commandTable } from "./table.js";

function topicOptions(patterns) {
  return wordsOf(patterns).map((pattern) => `--topic=${pattern}`);
}

function topicField() {
  return field("Topics, as regular expressions", "topics", { placeholder: "all" });
}

export async function mirrorList(view) {
  const may = await permissions();
  view.append(pageHead("Mirrors"));
  if (!may.cluster("Describe")) {
    return view.append(note("Viewing mirrors requires the Describe permission on the cluster."));
  }
  const empty = "No mirrors. To follow another cluster: drave mirror create NAME --from-bootstrap HOST:PORT";
  view.append(commandTable(["mirror", "list"], { empty }));
}

export async function mirror(view, name) {
  const may = await permissions();
  const words = (verb, options = []) => command(["mirror", verb], options, name);
  const rate = field("Bytes per second for each broker", "throttle", { required: true, placeholder: "20MiB or none" });
  const changes = [
    changeButton("Pause", words("pause")),
    changeButton("Resume", words("resume")),
    changeForm("Throttle", [rate], (values) => words("set", given(values))),
    changeForm("Promote", [topicField()], ({ topics }) => words("promote", topicOptions(topics))),
    changeForm("Fail over", [topicField()], ({ topics }) => words("failover", topicOptions(topics))),
  ];
  view.append(pageHead(`Mirror ${name}`, ...(may.cluster("Alter") ? changes : [])));
  view.append(commandTable(words("show"), { empty: "No topics yet." }));
}
