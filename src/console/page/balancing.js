// The state and progress of the automatic balancer, and manual reassignments.

import { keepCurrent, permissions, run } from "./api.js";
import { changeButton } from "./changes.js";
import { badge, bar, element, figures, link, note, notice, pageHead, replace, section, withCode } from "./dom.js";
import { byteRate, count, duration, percent, plural, size } from "./format.js";
import { dataTable, linked, number, resultTable, text } from "./table.js";

/** Milliseconds. */
const INTERVAL = 2000;

const TONES = { balanced: "good", moving: "info", waiting: "warning", paused: "warning", blocked: "bad" };

export const phaseBadge = ({ phase }) => badge(phase, TONES[phase]);

/** They replace details that only name a command. */
const EXPLANATIONS = {
  disabled:
    "Automatic balancing fills new nodes, empties draining ones, rebuilds the replicas of lost nodes and relieves full disks. Its moves are throttled.",
  paused: "Running moves are suspended, and no others start.",
};

const MOVES = [
  linked("Topic", "topics", (move) => move.topic),
  number("Partition", (move) => move.partition),
  text(
    "State",
    (move) => move.state,
    (state) => badge(state, { running: "info", suspended: "warning" }[state]),
  ),
  text("Replicas", ({ from, to, directory }) =>
    directory ? `node ${directory[0]} → ${directory[1]}` : `${from.join(", ")} → ${to.join(", ")}`,
  ),
  number("Left to copy", (move) => move.bytes_left, size),
  text("Reason", (move) => move.reason, undefined, { kind: "wrap" }),
];

function forecast(title, name, format) {
  const show = (now, { after }) => (now === after[name] ? format(now) : `${format(now)} → ${format(after[name])}`);
  return number(title, (node) => node.before[name], show);
}

const NODES = [
  linked("Node", "nodes", (node) => node.id, "Node "),
  forecast("Replicas", "replicas", count),
  forecast("Preferred leaders", "leaders", count),
  forecast("Stored", "bytes", size),
  forecast("Traffic", "traffic", byteRate),
];

/** The buttons, and a function that shows those that apply. */
function controls() {
  const enable = (value) => ["config", "set", "node", "default", `drave.balancer.enable=${value}`];
  const all = {
    elect: changeButton("Elect preferred leaders", ["partition", "elect"]),
    once: changeButton("Balance once", ["partition", "balance"]),
    pause: changeButton("Pause", ["balancer", "pause"]),
    resume: changeButton("Resume", ["balancer", "resume"]),
    cancel: changeButton("Cancel the moves", ["balancer", "cancel"]),
    disable: changeButton("Disable", enable(false)),
    enable: changeButton("Enable automatic balancing", enable(true)),
  };
  all.enable.className = all.resume.className = "primary";
  const update = (may, { phase, running }, isReassigning) => {
    const [isOff, isPaused, mayConfigure] = [phase === "disabled", phase === "paused", may.cluster("AlterConfigs")];
    const applies = {
      elect: true,
      once: isOff && !isReassigning,
      pause: !isOff && !isPaused,
      resume: isPaused,
      cancel: !isOff && running > 0,
      disable: !isOff && mayConfigure,
      enable: isOff && mayConfigure,
    };
    Object.entries(all).forEach(([key, control]) => (control.hidden = !may.cluster("Alter") || !applies[key]));
  };
  Object.values(all).forEach((control) => (control.hidden = true));
  return { buttons: Object.values(all), update };
}

/** By bytes, unless the moves copy none. */
function progress({ phase, running, planned, bytes_left, time_left_ms, peak_moves, peak_bytes }) {
  const done = peak_bytes ? 1 - bytes_left / peak_bytes : 1 - (running + planned) / peak_moves;
  return figures(
    peak_moves > 0 && ["Progress", percent(done), bar("", [done, TONES[phase]])],
    ["Moves left", count(running + planned), `${count(running)} started, ${count(planned)} planned`],
    ["Left to copy", size(bytes_left), peak_bytes > 0 && `of ${size(peak_bytes)}`],
    phase === "moving" && ["Time left", duration(time_left_ms), "estimated"],
  );
}

function summary(report) {
  const { phase, detail, draining, drained, excluded_topics, running, planned } = report;
  const explanation = EXPLANATIONS[phase] ?? detail ?? (phase === "balanced" && "No move would improve the balance.");
  const className = { blocked: "notice bad", waiting: "notice", paused: "notice", disabled: "empty" }[phase] ?? "note";
  const drain = (id) => {
    const state = drained.includes(id)
      ? ` is drained. Stop it, and run \`drave node remove ${id}\`.`
      : ` is draining${phase === "disabled" ? ", but nothing moves until the balancer is enabled" : ""}.`;
    return notice(link(`Node ${id}`, "nodes", id), ...withCode(state));
  };
  return [
    explanation && element("p", { className }, ...withCode(explanation[0].toUpperCase() + explanation.slice(1))),
    ...draining.map(drain),
    running + planned > 0 && progress(report),
    excluded_topics.length > 0 && note(`Excluded from balancing: ${excluded_topics.join(", ")}`),
  ];
}

export async function balancing(view) {
  const may = await permissions();
  if (!may.cluster("Describe")) {
    return view.append(pageHead("Balancing"), note("Viewing moves requires the Describe permission on the cluster."));
  }
  const { buttons, update } = controls();
  const [state, top, manual, omitted] = [element("span"), element("div"), element("div"), note()];
  const [moves, nodes] = [dataTable(MOVES), dataTable(NODES, { sort: "Node" })];
  const parts = [section("Nodes, before and after the planned moves", nodes), section("Moves", moves, omitted)];
  const content = element("div", { hidden: true }, top, manual, ...parts);
  const head = pageHead("Balancing", ...buttons);
  head.firstChild.append(" ", state);
  view.append(head, element("div", {}, content));
  const refresh = async () => {
    const results = await Promise.all([run(["balancer", "status"]), run(["partition", "moving"])]);
    const [{ facts }, moving] = results.map(({ tables }) => tables[0]);
    const { report } = facts;
    const isManual = ([topic, index]) => !report.moves.some((it) => it.topic === topic && it.partition === +index);
    const rows = moving.rows.filter(isManual);
    const started = report.phase === "paused" ? "suspended" : "running";
    const later = report.running + report.planned - report.moves.length;
    update(may, report, rows.length > 0);
    replace(state, phaseBadge(report));
    replace(top, ...summary(report));
    replace(manual, rows.length > 0 && section("Manual reassignments", resultTable({ ...moving, rows })));
    replace(omitted, later > 0 && `Not listed: ${plural(later, "later move")}.`);
    moves.set(report.moves.map((move) => ({ ...move, state: move.is_running ? started : "planned" })));
    nodes.set(report.nodes);
    [parts[0].hidden, parts[1].hidden] = [report.nodes.length === 0, report.moves.length === 0];
    content.hidden = false;
  };
  keepCurrent(view.lastChild, refresh, INTERVAL);
}
