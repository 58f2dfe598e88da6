// The list of nodes with their disks, and the page of one node.

import { call, command, keepCurrent, permissions, run } from "./api.js";
import { phaseBadge } from "./balancing.js";
import { changeButton } from "./changes.js";
import { actions, badge, bar, element, figures, link, note, pageHead, replace, section } from "./dom.js";
import { count, duration, percent, plural, size, sum } from "./format.js";
import { settings } from "./settings.js";
import { commandTable, dataTable, linked, number, text } from "./table.js";

/** Milliseconds. Each update lists all replicas. */
const DISK_INTERVAL = 10_000;
/** Milliseconds. Each update reads the oldest record of the largest topics. */
const TOPIC_INTERVAL = 60_000;

/** With the names that `drave node list` prints. */
function stateOf({ state, isDraining, isEmpty }) {
  const drain = isEmpty ? ["drained", "info", "The node can be stopped and removed"] : ["draining", "warning"];
  return {
    running: isDraining ? drain : ["active", "good"],
    stopping: ["shutting down", "warning"],
    stopped: ["fenced", "bad", "The node is stopped, starting or unreachable"],
    unknown: ["unknown", "warning", "Without a quorum of controllers, nobody notices if the node stops"],
  }[state];
}

const used = ({ total, free }) => (total ? 1 - free / total : null);
const fullest = (directories) => directories.filter(used).sort((a, b) => used(b) - used(a))[0];

/** A bar of the whole file system. The thresholds are those of `drave status`. */
function disk(directory) {
  const { path, error, isCordoned, logBytes, total, free, minFree, fullInMs } = directory;
  const name = element("span", { className: "path", title: path }, element("bdi", {}, path));
  if (error || !total) {
    return element("div", { className: "disk" }, name, error ? badge("offline", "bad", error) : badge("space unknown"));
  }
  const left = free - minFree;
  const [tone, warning] = left <= 0 ? ["bad", "rejects records"] : left < total / 10 ? ["warning", "nearly full"] : [];
  const taken = used(directory);
  const logs = Math.min(logBytes / total, taken);
  const reserve = minFree ? `. Records are rejected below ${size(minFree)} free` : "";
  return element(
    "div",
    { className: "disk" },
    name,
    isCordoned && badge("cordoned", "info", "It receives no new replicas: see cordoned.log.dirs"),
    warning && badge(warning, tone),
    fullInMs !== null && left > 0 && badge(`full in ${duration(fullInMs)}`, tone, "At the recent rate"),
    element("span", {}, `${size(free)} of ${size(total)} free`),
    bar(`${percent(taken)} used${reserve}`, [logs, tone ?? "info"], [taken - logs, `other ${tone ?? ""}`]),
  );
}

const COLUMNS = [
  linked("Node", "nodes", (row) => row.id, "Node "),
  text(
    "State",
    (row) => stateOf(row)[0],
    (_, row) => badge(...stateOf(row)),
  ),
  text(
    "Role",
    (row) => row.roles.join() || null,
    (any, { roles }) => any && actions(...roles.map((role) => badge(role))),
  ),
  text(
    "Address",
    (row) => row.address,
    (address, { rack }) => element("div", {}, address, rack && note(`rack ${rack}`)),
  ),
  text("Version", (row) => row.version),
  number("Replicas", (row) => row.replicas),
  number("Leaders", (row) => row.leading),
];

const DISK_COLUMNS = [
  number("Stored", (row) => sum(row.directories.map(({ logBytes }) => logBytes)), size),
  text(
    "Disk",
    (row) => percent(used(fullest(row.directories) ?? {})),
    (_, { directories }) => (directories.length > 0 ? element("div", {}, ...directories.map(disk)) : "–"),
    { kind: "bars" },
  ),
];

/** Calls `show` with the nodes, each with its roles and log directories. */
function followNodes(part, seesDisks, show) {
  let [nodes, directories] = [null, []];
  const withDisks = (row) => ({ ...row, directories: directories.filter(({ node }) => node === row.id) });
  const draw = () => nodes && show(nodes.map(withDisks));
  keepCurrent(part, async () => {
    const cluster = await call("cluster");
    const roles = ({ id, isController }) => [
      id === cluster.controller ? "active controller" : isController && "controller",
      id === cluster.node && "this console",
    ];
    nodes = cluster.nodes.map((row) => ({ ...row, roles: roles(row).filter(Boolean) }));
    draw();
  });
  // Apart from the states, which must not wait for a node that hangs.
  const updateDisks = async () => {
    const { tables, lines } = await run(["disk", "--count=0"]);
    ({ directories } = tables[0].facts);
    draw();
    return lines;
  };
  if (seesDisks) {
    part.prepend(element("div"));
    keepCurrent(part.firstChild, updateDisks, DISK_INTERVAL);
  }
}

function totals(nodes, balancer) {
  const directories = nodes.flatMap((row) => row.directories);
  const others = nodes.map(stateOf).filter(([state]) => state !== "active");
  const tally = ([state, tone]) => badge(`${others.filter(([same]) => same === state).length} ${state}`, tone);
  const worst = fullest(directories);
  const isPartial = directories.length > 0 && nodes.some((row) => row.directories.length === 0);
  const stored = size(sum(directories.map(({ logBytes }) => logBytes)));
  const moves = balancer && balancer.running + balancer.planned;
  return figures(
    ["Nodes", count(nodes.length), others.length > 0 ? actions(...[...new Map(others)].map(tally)) : "all active"],
    ["Stored", isPartial ? `≥ ${stored}` : stored, `in ${plural(sum(nodes.map((row) => row.replicas)), "replica")}`],
    ["Fullest disk", percent(worst && used(worst)), worst && `on node ${worst.node}`],
    ["Balancer", link(moves ? plural(moves, "move") : "No moves", "balancing"), balancer && phaseBadge(balancer)],
  );
}

function largestTopics() {
  let largest = 0;
  const sized = (bytes) =>
    element("div", { className: "sized" }, bar("", [bytes / (largest || 1), "info"]), size(Number(bytes)));
  return commandTable(["disk", "--count=10"], {
    empty: "No topics yet.",
    interval: TOPIC_INTERVAL,
    headings: () => [],
    cells: { size_bytes: sized },
    updated: ({ rows }) => (largest = Number(rows[0]?.[1])),
  });
}

function legend() {
  const key = (title, tone) => element("span", {}, bar("", [1, tone]), title);
  return element("p", { className: "legend" }, key("logs", "info"), key("other files", "other"), key("free", "free"));
}

export async function nodeList(view) {
  const may = await permissions();
  const seesCluster = may.cluster("Describe");
  const table = dataTable([...COLUMNS, ...(seesCluster ? DISK_COLUMNS : [])], { sort: "Node" });
  const numbers = element("div");
  const content = element("div", { className: "nodes" }, numbers, table, seesCluster && legend());
  let [nodes, balancer] = [null, null];
  const draw = () => replace(numbers, seesCluster && nodes && totals(nodes, balancer));
  replace(
    view,
    pageHead("Nodes"),
    content,
    may.hasAuthorizer && note("The counts cover the topics that you may describe."),
    seesCluster && section("Largest topics, with all replicas", largestTopics()),
  );
  followNodes(content, seesCluster, (rows) => {
    table.set((nodes = rows));
    draw();
  });
  if (seesCluster) {
    content.prepend(element("div"));
    keepCurrent(content.firstChild, async () => {
      balancer = (await run(["balancer", "status"])).tables[0].facts.report;
      draw();
    });
  }
}

export async function node(view, id) {
  const may = await permissions();
  const drain = changeButton("Drain the node", command(["node", "drain"], [], id), { isDangerous: true });
  const undrain = changeButton("Undrain", command(["node", "undrain"], [], id));
  const [state, numbers] = [element("span"), element("div")];
  const head = pageHead(`Node ${id}`, ...(may.cluster("Alter") ? [undrain, drain] : []));
  drain.hidden = undrain.hidden = true;
  head.firstChild.append(" ", state);
  view.append(head, element("div", {}, numbers));
  followNodes(view.lastChild, may.cluster("Describe"), (nodes) => {
    const row = nodes.find((row) => String(row.id) === id);
    [drain.hidden, undrain.hidden] = [row?.isDraining, !row?.isDraining];
    replace(state, row && badge(...stateOf(row)));
    replace(
      numbers,
      row &&
        figures(
          ["Replicas", count(row.replicas), row.isDraining && link("Follow the drain", "balancing")],
          ["Leaders", count(row.leading)],
          ...row.directories.map((directory) => ["Stored", size(directory.logBytes), disk(directory)]),
        ),
    );
  });
  if (!may.cluster("DescribeConfigs")) {
    return view.append(note("Viewing a node's settings requires the DescribeConfigs permission on the cluster."));
  }
  view.append(section("Settings"));
  settings(view, "node", id, may.cluster("AlterConfigs"));
}
