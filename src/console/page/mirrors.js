// The list of mirrors, and the page of one mirror.

import { command, permissions } from "./api.js";
import { changeButton, changeForm, given, wordsOf } from "./changes.js";
import { CHARTS, charts } from "./chart.js";
import { actions, badge, element, field, link, note, pageHead, replace, section } from "./dom.js";
import { plural } from "./format.js";
import { commandTable, named } from "./table.js";

/** By the state of a mirror or partition, and by the status of a difference. */
const TONES = {
  following: "good",
  stopped: "bad",
  paused: "warning",
  promoting: "warning",
  "failing back": "warning",
  mismatch: "bad",
  lag: "info",
  warning: "warning",
};

function stateBadge(state) {
  return badge(state, TONES[state]);
}

/** A mirror that should be copying counts as stopped if any of its partitions is. */
function mirrorBadge(state, stoppedPartitions) {
  return stateBadge(state === "following" && stoppedPartitions > 0 ? "stopped" : state);
}

export async function mirrorList(view) {
  const may = await permissions();
  view.append(pageHead("Mirrors"));
  if (!may.cluster("Describe")) {
    return view.append(note("Viewing mirrors requires the Describe permission on the cluster."));
  }
  const empty = "No mirrors. To follow another cluster: drave mirror create NAME --from-bootstrap HOST:PORT";
  const cells = { state: (state, row) => mirrorBadge(state, row.stopped_partitions) };
  const list = commandTable(["mirror", "list"], { empty, cells, sort: "-Stopped partitions" });
  view.append(element("div", { className: "flagged" }, list));
}

/** The buttons of a mirror. `update` shows those that apply to its state and to the states of its partitions. */
function controls(words) {
  const cells = { status: stateBadge };
  const transition = (title, verb) => {
    const build = ({ topics }) => ({ words: words(verb, wordsOf(topics).map((topic) => `--topic=${topic}`)), cells });
    const topics = field("Topics, as regular expressions", "topics", { placeholder: "all" });
    return changeForm(title, [topics], build, "danger");
  };
  const rate = field("Bytes per second for each broker", "throttle", { required: true, placeholder: "20MiB or none" });
  const routine = {
    verify: changeButton("Verify", words("verify"), { cells }),
    pause: changeButton("Pause", words("pause")),
    resume: changeButton("Resume", words("resume")),
    throttle: changeForm("Throttle", [rate], (values) => words("set", given(values))),
  };
  const done = () => link("", "mirrors").click();
  const row = (button, text) => element("li", {}, button, note(text));
  const destructive = {
    promote: row(transition("Promote", "promote"), "Completes a planned move, once nothing is missing."),
    failover: row(transition("Fail over", "failover"), "Makes the topics writable now. Uncopied records are missing."),
    rejoin: row(transition("Rejoin", "rejoin"), "Discards what was written here, and follows the source again."),
    remove: row(
      changeButton("Delete the mirror", words("delete"), { isDangerous: true, done }),
      "Removes the link and its credentials. The topics stay, and cannot rejoin.",
    ),
  };
  const all = { ...routine, ...destructive };
  const update = (state, partitions) => {
    const has = (...states) => partitions.some((partition) => states.includes(partition.state));
    const isCopying = has("following", "stopped", "paused", "promoting");
    const applies = {
      verify: state,
      pause: state === "following",
      resume: state === "paused" || (state && has("promoting", "failing back")),
      throttle: state === "following" || state === "paused",
      promote: isCopying && state && state !== "paused",
      failover: isCopying,
      rejoin: state && has("promoted", "failed over", "failing back"),
      remove: state && !isCopying && !has("failing back"),
    };
    Object.entries(all).forEach(([key, control]) => (control.hidden = !applies[key]));
  };
  update(undefined, []);
  const zone = element("ul", { className: "destructive" }, ...Object.values(destructive));
  return { routine: Object.values(routine), zone: section("Switch or end the mirror", zone), update };
}

export async function mirror(view, name) {
  const mayAlter = (await permissions()).cluster("Alter");
  const words = (verb, options = []) => command(["mirror", verb], options, name);
  const { routine, zone, update } = controls(words);
  const [state, summary] = [actions(), element("div")];
  const updated = (result) => {
    const partitions = named(result);
    const stopped = partitions.filter(({ state }) => state === "stopped");
    const risk = `${plural(stopped.length, "partition")} stopped, and a failover would lose newer records.`;
    const why = ({ topic, partition, detail }) => `${risk} ${topic}-${partition}: ${detail}`;
    replace(state, result.facts.state && mirrorBadge(result.facts.state, stopped.length));
    replace(
      summary,
      stopped.length > 0 && element("p", { className: "notice bad" }, why(stopped[0])),
      ...result.heading.map((line) => note(line)),
    );
    update(result.facts.state, partitions);
  };
  // In descending order, "stopped" precedes the other states.
  const options = { empty: "No topics yet.", headings: () => [], cells: { state: stateBadge }, sort: "-State" };
  const partitions = commandTable(words("show"), { ...options, updated });
  view.append(
    pageHead(`Mirror ${name}`, state, ...(mayAlter ? routine : [])),
    summary,
    charts([CHARTS.mirrorLag, CHARTS.mirrorAge], () => ({ mirror: name, topics: [] })),
    section("Partitions", element("div", { className: "flagged" }, partitions)),
    mayAlter ? zone : "",
  );
}
