// The overview, and the pages of the nodes.

import { attempt, call, command, heading, run } from "./api.js";
import { count, element, link, resultTable, size, table } from "./dom.js";
import { changeButton, problemList, refreshed, repeat } from "./lists.js";
import { settings } from "./topics.js";

/** Milliseconds between two updates of the traffic, and of the problems. */
const INTERVAL = 2000;
const PROBLEM_INTERVAL = 10_000;

/** The problems that `drave status` reports, and the partitions that are moving. */
function problems([status, moves]) {
  const { rows } = status.tables[0];
  const none = element("p", { className: "good" }, "✓ No problems");
  const list = rows.length === 0 ? none : problemList(rows);
  const moving = moves.tables[0].rows.length === 0 ? [] : [resultTable("Ongoing reassignments", moves.tables[0])];
  return [list, ...moving];
}

function nodeTable({ nodes, node, controller }) {
  const { frame, add } = table("Nodes", "#Node", "Address", "Rack", "State", "#Replicas", "#Leaders");
  for (const { id, address, rack, state, replicas, leading } of nodes) {
    const roles = [id === controller && "controller", id === node && "this node"];
    const facts = [state === "running" ? state : `✕ ${state}`, ...roles].filter(Boolean).join(", ");
    add(link(String(id), "nodes", String(id)), address ?? "", rack ?? "", facts, String(replicas), String(leading));
  }
  return frame;
}

/** The traffic between two moments. */
function figures(now, last) {
  const rate = (name) => Number(BigInt(now[name]) - BigInt(last[name])) / ((now.at - last.at) / 1000);
  const figure = (title, text) => element("div", {}, element("dt", {}, title), element("dd", {}, `${text}/s`));
  return [
    figure("Records received", Math.round(rate("recordsIn")).toLocaleString()),
    figure("Bytes received", size(rate("bytesIn"))),
    figure("Bytes sent to consumers", size(rate("bytesOut"))),
  ];
}

export async function overview(view) {
  const load = () => Promise.all([run(["status"]), run(["partition", "moving"])]);
  const status = refreshed(load, problems);
  const traffic = element("dl", { className: "figures", ariaLabel: "Traffic on this node" });
  let last = null;
  const read = async () => {
    const { traffic: counters, ...cluster } = await call("cluster");
    const now = { ...counters, at: performance.now() };
    traffic.replaceChildren(...(last === null ? [] : figures(now, last)));
    last = now;
    return cluster;
  };
  const nodes = refreshed(read, (cluster) => {
    const counts = `${count(cluster.topics)} topics with ${count(cluster.partitions)} partitions`;
    return [nodeTable(cluster), element("p", {}, counts)];
  });
  view.append(element("h1", {}, "Overview"), status.part, traffic, nodes.part);
  await Promise.all([repeat(status.part, PROBLEM_INTERVAL, status.fill), repeat(nodes.part, INTERVAL, nodes.fill)]);
}

export async function nodeList(view) {
  const cells = { node: (id) => link(id, "nodes", id), topic: (topic) => link(topic, "topics", topic) };
  const list = refreshed(() => run(["node", "list"]), ({ tables }) => [resultTable("Nodes", tables[0], cells)]);
  const disks = refreshed(
    () => run(["disk"]),
    ({ tables }) => [...heading(tables[0]), resultTable("Largest topics", tables[0], cells)],
  );
  const changes = element(
    "section",
    {},
    changeButton("Balance partitions", ["partition", "balance"], list.fill),
    changeButton("Elect preferred leaders", ["partition", "elect"], list.fill),
  );
  view.append(element("h1", {}, "Nodes"), list.part, changes, disks.part);
  await Promise.all([attempt(list.part, list.fill), attempt(disks.part, disks.fill)]);
}

export function node(view, id) {
  view.append(
    element("h1", {}, `Node ${id}`),
    changeButton("Reassign all partitions to other nodes", command(["node", "drain"], [], id)),
  );
  return settings(view, "node", id);
}
