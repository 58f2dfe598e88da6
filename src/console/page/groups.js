// Groups of consumers, of share members and of streams threads: the list, and the page of one group.

import { attempt, call, command, heading, run } from "./api.js";
import { chart } from "./chart.js";
import { choice, element, field, link, resultTable } from "./dom.js";
import { changeButton, changeForm, listPage, refreshed, repeat } from "./lists.js";
import { settings } from "./topics.js";

/** Groups in one part of the list. */
const PAGE = 100;
/** Milliseconds between two updates of the state, and of the charts. */
const INTERVAL = 5000;
const PROGRESS_INTERVAL = 60_000;

const POSITIONS = {
  start: "the earliest offset",
  end: "the latest offset",
  time: "a timestamp",
  offset: "a specific offset",
  by: "the current offset plus a shift (negative to rewind)",
};

export function groups(view) {
  let all = null;
  return listPage(view, "Groups", ["Name", "Type", "State", "#Coordinator"], async (find, from) => {
    // The brokers return all groups at once.
    all ??= (await run(["group", "list"])).tables[0].rows;
    const part = find.toLowerCase();
    const found = all.filter(([name]) => name.toLowerCase().includes(part));
    const first = Math.max(0, found.findIndex(([name]) => name === from));
    const rows = found.slice(first, first + PAGE).map(([name, state, coordinator, kind]) => {
      return [link(name, "groups", name), kind || "offsets only", state, coordinator];
    });
    return { rows, next: found[first + PAGE]?.[0] ?? null };
  });
}

/** The samples as records in each interval, and the consumer lag at its end. */
function charts(samples) {
  if (samples.length < 2) {
    return [element("p", {}, "Charts appear after two samples. The broker takes one sample per minute.")];
  }
  const growth = (name, at) => Math.max(0, Number(BigInt(samples[at][name]) - BigInt(samples[at - 1][name])));
  const traffic = samples.slice(1).map((sample, at) => [sample.at, growth("end", at + 1), growth("consumed", at + 1)]);
  const waiting = samples.map(({ at, consumed, end }) => [at, Number(BigInt(end) - BigInt(consumed))]);
  return [
    chart("Records per minute", ["produced", "consumed"], traffic),
    chart("Consumer lag", ["lag"], waiting),
  ];
}

function reset(group, fill) {
  const fields = [
    choice("Reset to", "to", POSITIONS),
    field("Time", "time", { type: "datetime-local", step: 1 }),
    field("Offset or shift", "number", { inputMode: "numeric", pattern: "-?[0-9]{1,18}" }),
    field("Limit to topics or partitions, such as orders:0,1", "topics"),
  ];
  const build = ({ to, time, number, topics }) => {
    const position = {
      start: "--to=start",
      end: "--to=end",
      time: `--to=@${time === "" ? Date.now() : new Date(time).getTime()}`,
      offset: `--to=${number || 0}`,
      by: `--by=${number || 0}`,
    }[to];
    const chosen = topics.split(/\s+/).filter((topic) => topic !== "");
    return command(["group", "seek"], [position, ...chosen.map((topic) => `--topic=${topic}`)], group);
  };
  return changeForm("Reset offsets", fields, build, fill);
}

/** A share group's dead letters, each with a redrive button. */
function deadLetters(group) {
  const part = element("details", {}, element("summary", {}, "Dead letters"));
  const load = () => run(command(["group", "dead-letters"], [], group));
  const list = refreshed(load, ({ tables }) => {
    const record = ({ topic, partition, offset }) => `--record=${topic}:${partition}:${offset}`;
    const actions = (row) => [changeButton("Redrive", command(["group", "redrive"], [record(row)], group))];
    return [resultTable("Dead-lettered records", tables[0], {}, actions)];
  });
  part.append(
    changeButton("Redrive all new records", command(["group", "redrive"], [], group), list.fill),
    changeButton("Discard all", command(["group", "discard"], [], group), list.fill),
    list.part,
  );
  part.addEventListener("toggle", () => attempt(part, list.fill), { once: true });
  return part;
}

export async function group(view, name) {
  const load = () => run(command(["group", "show"], [], name));
  const letters = deadLetters(name);
  const state = refreshed(load, ({ lines, tables }) => {
    const cells = { topic: (topic) => link(topic, "topics", topic) };
    // Only share groups have dead letters.
    letters.hidden = !tables[0].columns.includes("shared_by");
    const problems = lines.map((line) => element("p", { className: "failure" }, line));
    return [...problems, ...heading(tables[0]), resultTable("Partitions", tables[0], cells)];
  });
  const progress = refreshed(() => call("progress", "POST", { group: name }), charts);
  const own = element("details", {}, element("summary", {}, "Settings"));
  own.addEventListener("toggle", () => attempt(own, () => settings(own, "group", name)), { once: true });
  const leave = () => {
    location.hash = "#/groups";
  };
  const remove = changeButton("Delete the group", command(["group", "delete"], [], name), leave);
  const changes = element("section", {}, reset(name, state.fill), letters, own, remove);
  view.append(element("h1", {}, name), state.part, progress.part, changes);
  await Promise.all([
    repeat(state.part, INTERVAL, state.fill),
    repeat(progress.part, PROGRESS_INTERVAL, progress.fill),
  ]);
}
