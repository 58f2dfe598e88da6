// The list of nodes, and the page of one node.

import { call, command, keepCurrent, permissions } from "./api.js";
import { changeButton } from "./changes.js";
import { actions, badge, link, note, pageHead, section } from "./dom.js";
import { settings } from "./settings.js";
import { commandTable, dataTable, number, text } from "./table.js";

/** Milliseconds. Each update reads the oldest record of the largest topics. */
const DISK_INTERVAL = 60_000;

/** With the names that `drave node list` prints. */
const STATES = {
  running: ["active", "good"],
  stopping: ["shutting down", "warning"],
  stopped: ["fenced", "bad", "The node is stopped, starting or unreachable"],
};

const COLUMNS = [
  text(
    "Node",
    (row) => row.id,
    (id) => link(`Node ${id}`, "nodes", id),
    { kind: "name" },
  ),
  text(
    "State",
    (row) => row.state,
    (state) => badge(...STATES[state]),
  ),
  text(
    "Role",
    (row) => row.roles.join() || null,
    (any, { roles }) => any && actions(...roles.map((role) => badge(role, "info"))),
  ),
  text("Address", (row) => row.address, undefined, { kind: "wrap" }),
  text("Rack", (row) => row.rack),
  number("Replicas", (row) => row.replicas),
  number("Leaders", (row) => row.leading),
];

function balancing(mayAlter) {
  const orders = [
    changeButton("Pause", ["balancer", "pause"]),
    changeButton("Resume", ["balancer", "resume"]),
    changeButton("Cancel the moves", ["balancer", "cancel"]),
  ];
  return section(
    "Automatic balancing",
    commandTable(["balancer", "status"]),
    commandTable(["balancer", "plan"], { empty: "No plan." }),
    commandTable(["balancer", "moves"], { empty: "No moves." }),
    actions(...(mayAlter ? orders : [])),
  );
}

export async function nodeList(view) {
  const may = await permissions();
  const table = dataTable(COLUMNS, { sort: "Node" });
  const changes = [
    changeButton("Balance partitions", ["partition", "balance"]),
    changeButton("Elect preferred leaders", ["partition", "elect"]),
  ];
  view.append(pageHead("Nodes", ...(may.cluster("Alter") ? changes : [])), table);
  if (may.hasAuthorizer) {
    view.append(note("The counts cover the topics that you may describe."));
  }
  if (may.cluster("Describe")) {
    view.append(
      section(
        "Largest topics, with all replicas",
        commandTable(["disk"], { empty: "No topics yet.", interval: DISK_INTERVAL }),
      ),
      balancing(may.cluster("Alter")),
    );
  }
  keepCurrent(table, async () => {
    const { nodes, node, controller } = await call("cluster");
    const roles = (id) => [id === controller && "controller", id === node && "this console"].filter(Boolean);
    table.set(nodes.map((row) => ({ ...row, roles: roles(row.id) })));
  });
}

export async function node(view, id) {
  const may = await permissions();
  const drain = changeButton("Drain the node", command(["node", "drain"], [], id), { isDangerous: true });
  const undrain = changeButton("Undrain", command(["node", "undrain"], [], id));
  view.append(pageHead(`Node ${id}`, ...(may.cluster("Alter") ? [undrain, drain] : [])));
  if (!may.cluster("DescribeConfigs")) {
    return view.append(note("Viewing a node's settings requires the DescribeConfigs permission on the cluster."));
  }
  settings(view, "node", id, may.cluster("AlterConfigs"));
}
