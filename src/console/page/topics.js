// Topics: the list, and the pages of one topic.

import { call, command, run } from "./api.js";
import { choice, element, field, link, resultTable } from "./dom.js";
import { changeButton, changeForm, listPage, problemList, refreshed, wordsOf } from "./lists.js";
import { recordSearch } from "./search.js";

const PROBLEMS = {
  offline: "✕ no leader",
  refusing: "✕ rejects acks=all",
  behind: "! under-replicated",
};

/** The pages of a topic, by the last part of their address. */
const SECTIONS = { "": "Records", partitions: "Partitions", settings: "Settings", change: "Actions" };

function creation() {
  const fields = [
    field("Name", "name", { required: true }),
    field("Partitions", "partitions", { type: "number", min: 1, placeholder: "default" }),
    field("Replication factor", "replicas", { type: "number", min: 1, placeholder: "default" }),
    field("Settings", "settings", { placeholder: "retention.ms=7d …" }),
  ];
  let created = "";
  const build = ({ name, partitions, replicas, settings }) => {
    created = name;
    const options = [
      partitions === "" ? [] : [`--partitions=${partitions}`],
      replicas === "" ? [] : [`--replicas=${replicas}`],
      wordsOf(settings).map((setting) => `--config=${setting}`),
    ];
    return command(["topic", "create"], options.flat(), name);
  };
  return changeForm("Create a topic", fields, build, () => {
    location.hash = `#/topics/${encodeURIComponent(created)}`;
  });
}

export function topics(view) {
  const filled = listPage(view, "Topics", ["Name", "#Partitions", "#Replicas", "State"], async (find, from) => {
    const page = await call(`topics?find=${encodeURIComponent(find)}&from=${encodeURIComponent(from)}`);
    const row = ({ name, partitions, replicas, problem }) => {
      return [link(name, "topics", name), String(partitions), String(replicas), PROBLEMS[problem] ?? ""];
    };
    return { rows: page.topics.map(row), next: page.next };
  });
  view.querySelector("h1").after(creation());
  return filled;
}

/** The topic's damaged replicas. A user who may not run `drave status` gets the page without them. */
async function damage(topic) {
  const rows = await run(["status"]).then(({ tables }) => tables[0].rows, () => []);
  return rows.filter(([problem]) => problem.match(/damaged replica of (\S+)-\d+[ :]/)?.[1] === topic);
}

function partitions(view, topic) {
  const load = () => run(command(["topic", "show"], [], topic));
  const { part, fill } = refreshed(load, ({ tables }) => [resultTable("Partitions", tables[0])]);
  const fields = [
    field("Partition", "partition", { type: "number", min: 0, required: true }),
    field("Replicas, preferred leader first", "nodes", { required: true, placeholder: "1, 2, 3" }),
  ];
  const build = ({ partition, nodes }) =>
    command(["partition", "move"], [`--to=${wordsOf(nodes).join(",")}`], topic, partition);
  const damaged = refreshed(() => damage(topic), (rows) => (rows.length === 0 ? [] : [problemList(rows)]));
  view.append(damaged.part, part, changeForm("Reassign a partition", fields, build, fill));
  return Promise.all([fill(), damaged.fill()]);
}

/** A table of settings, with a form that changes them. `owner` is that of `drave config`. */
export function settings(view, owner, name) {
  const load = () => run(command(["config", "show"], ["--all"], owner, name));
  const { part, fill } = refreshed(load, ({ tables }) => [resultTable("Settings", tables[0])]);
  const values = { "": "to this value", reset: "to its default" };
  const fields = [
    field("Setting", "key", { required: true, placeholder: "retention.ms" }),
    choice("Set it", "way", values),
    field("Value", "value", { placeholder: "7d" }),
  ];
  const build = ({ key, way, value }) =>
    way === "reset"
      ? command(["config", "set"], [`--reset=${key}`], owner, name)
      : command(["config", "set"], [], owner, name, `${key}=${value}`);
  view.append(changeForm("Change a setting", fields, build, fill), part);
  return fill();
}

function changes(view, topic) {
  const write = [
    field("Records, one per line", "lines", { required: true, rows: 5 }, "textarea"),
    field("Key", "key"),
    field("Header", "header", { placeholder: "name=value", pattern: ".+=.*" }),
    field("Partition", "partition", { type: "number", min: 0 }),
  ];
  const produce = ({ lines, key, header, partition }) => {
    const options = [
      key === "" ? [] : [`--key=${key}`],
      header === "" ? [] : [`--header=${header}`],
      partition === "" ? [] : [`--partition=${partition}`],
    ];
    return { words: command(["produce"], options.flat(), topic), records: lines.replaceAll("\r\n", "\n") };
  };
  const grow = [field("New partition count", "partitions", { type: "number", min: 2, required: true })];
  const leave = () => {
    location.hash = "#/topics";
  };
  view.append(
    changeForm("Produce records", write, produce),
    changeForm("Add partitions", grow, (form) =>
      command(["topic", "set"], [`--partitions=${form.partitions}`], topic),
    ),
    changeButton("Delete all records", command(["topic", "empty"], [], topic)),
    changeButton("Delete the topic", command(["topic", "delete"], [], topic), leave),
  );
}

export function topic(view, name, section = "") {
  const tabs = Object.entries(SECTIONS).map(([path, title]) => {
    const tab = link(title, "topics", name, ...(path === "" ? [] : [path]));
    tab.ariaCurrent = path === section ? "page" : null;
    return tab;
  });
  const content = element("div");
  view.append(element("h1", {}, name), element("nav", { className: "tabs", ariaLabel: "Topic" }, ...tabs), content);
  switch (section) {
    case "partitions":
      return partitions(content, name);
    case "settings":
      return settings(content, "topic", name);
    case "change":
      return changes(content, name);
    default:
      return recordSearch(content, name);
  }
}
