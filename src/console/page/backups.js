// The state of the backups, and the restore points.

import { permissions } from "./api.js";
import { changeButton } from "./changes.js";
import { badge, element, figures, note, notice, pageHead, replace, section, withCode } from "./dom.js";
import { count, duration, plural, size } from "./format.js";
import { commandTable } from "./table.js";

/** Milliseconds. Each update reads all backups from the object store. */
const INTERVAL = 120_000;

const COMMANDS =
  "To restore one: `drave backup restore --backup NUMBER`. To check all its records too: `drave backup verify --deep --backup NUMBER`.";

function keyFigures(latest) {
  if (latest === null) {
    return notice("No complete backup of this cluster was found.");
  }
  const { ageMs, verifiedAgeMs, topics, uncovered, bytes, backupOnlyBytes } = latest;
  return figures(
    ["Last complete backup", `${duration(ageMs)} ago`],
    ["Coverage", `${count(topics - uncovered)} of ${plural(topics, "topic")}`, "with their records"],
    ["Size", size(bytes), backupOnlyBytes !== null && `${size(backupOnlyBytes)} held only by backups`],
    ["Last verification", verifiedAgeMs === null ? "none" : `${duration(verifiedAgeMs)} ago`],
  );
}

/** A backup is complete even if it has none of the records of the topics that it does not cover. */
function stateBadge(isComplete, { uncovered_topics, one_instant }) {
  if (isComplete && one_instant === false) {
    return badge("may split transactions", "warning");
  }
  const whole = uncovered_topics ? ["lacks records", "warning"] : ["complete", "good"];
  return badge(...(isComplete ? whole : ["incomplete", "bad"]));
}

/** The command prints times in the node's zone. */
const localTime = (text) => (text ? new Date(text.replace(" ", "T").replace(" ", "")).toLocaleString("sv-SE") : "–");

const CELLS = {
  store_id: (id, row) => (row.this_cluster ? badge("this cluster", "", `Store id ${id}`) : id),
  pinned: (isPinned) => (isPinned ? "yes" : "no"),
  complete: stateBadge,
  uncovered_topics: (names) => names && element("abbr", { title: names, className: "one-line" }, names),
  time: localTime,
  verified: localTime,
  expires: localTime,
};

function verifyButton(row) {
  return [changeButton("Verify", ["backup", "verify", `--from=${row.store_id}`, `--backup=${row.number}`])];
}

export async function backups(view) {
  if (!(await permissions()).cluster("Alter")) {
    return view.append(pageHead("Backups"), note("Viewing backups requires the Alter permission on the cluster."));
  }
  const summary = element("div");
  const points = commandTable(["backup", "list", "--all"], {
    empty: "No backups.",
    interval: INTERVAL,
    buttons: verifyButton,
    cells: CELLS,
    titles: { store_id: "Cluster", complete: "State" },
    without: ["this_cluster", "one_instant"],
    headings: () => [],
    updated: ({ facts, heading }) =>
      replace(summary, keyFigures(facts.latest), ...heading.map((line) => notice(...withCode(line)))),
  });
  view.append(
    pageHead("Backups", changeButton("Back up now", ["backup", "create"])),
    summary,
    section("Restore points", points, note(...withCode(COMMANDS))),
  );
}
