// The overview of the whole cluster, as far as the user may describe it.

import { activity, call, keepCurrent, permissions, run } from "./api.js";
import { CHARTS, charts } from "./chart.js";
import { badge, element, figures, link, note, pageHead, replace, section, withCode } from "./dom.js";
import { byteRate, count, duration, plural, rate, size, sum } from "./format.js";
import { GROUP_COLUMNS } from "./groups.js";
import { dataTable } from "./table.js";
import { TOPIC_COLUMNS, isInternal } from "./topics.js";

const STATUS_INTERVAL = 10_000;
/** The pages that have buttons for the commands in remedies. */
const COMMAND_PAGES = [
  ["topic ", "Open the topics", "topics"],
  ["group ", "Open the groups", "groups"],
  ["node ", "Open the nodes", "nodes"],
  ["balancer ", "Open the balancer", "balancing"],
  ["mirror ", "Open the mirrors", "mirrors"],
  ["backup ", "Open the backups", "backups"],
];

/** The table of `drave status`, or the problems that `isWanted` selects. */
export function problemList({ rows, facts }, isWanted = () => true) {
  const problems = rows.map((row, at) => ({ row, ...facts.problems[at] })).filter(isWanted);
  const item = ({ row: [problem, consequence, remedy], isWarning, effects }) => {
    const className = isWarning ? "notice" : "notice bad";
    const notes = [consequence, ...effects].filter(Boolean).map((effect) => note(effect));
    const page = COMMAND_PAGES.find(([command]) => remedy.includes(`\`drave ${command}`));
    const advice = note(...withCode(remedy), page && ". ", page && link(...page.slice(1)));
    return element("li", { className }, element("strong", {}, problem), ...notes, advice);
  };
  return problems.length > 0 && element("ul", { className: "problems" }, ...problems.map(item));
}

/** `showBackups` gets their figures, or null without an object store. */
function status(verdict, showBackups) {
  const [list, moves] = [element("div"), element("div")];
  const part = element("div", {}, element("div", { className: "limited" }, list, moves));
  const showMoves = ({ tables: [{ rows }] }) => {
    const moving = [`Reassigning ${plural(rows.length, "partition")}. `, link("Show the moves", "balancing")];
    replace(moves, rows.length > 0 && element("p", { className: "notice info" }, ...moving));
  };
  const update = async () => {
    const [found] = (await run(["status"]).finally(() => replace(verdict))).tables;
    const warnings = found.facts.problems.filter(({ isWarning }) => isWarning).length;
    const errors = found.rows.length - warnings;
    replace(
      verdict,
      errors > 0 ? badge(plural(errors, "problem"), "bad") : warnings === 0 && badge("✓ No problems", "good"),
      warnings > 0 && badge(plural(warnings, "warning"), "warning"),
    );
    replace(list, problemList(found));
    showBackups(found.facts.backups);
    // Without a quorum, the moves are unknown, and the problems say why.
    run(["partition", "moving"]).then(showMoves, () => replace(moves));
  };
  keepCurrent(part, update, STATUS_INTERVAL);
  return part;
}

function backupFigure({ ageMs, uncovered }, hasPage) {
  const age = ageMs === null ? "none" : `${duration(ageMs)} ago`;
  const why = "Settings keep the records of these topics out of backups";
  const gap = uncovered > 0 && badge(`${plural(uncovered, "topic")} not covered`, "warning", why);
  return ["Last backup", hasPage ? link(age, "backups") : age, gap || (ageMs !== null && "covers all topics")];
}

function totals(nodes, topics, groups, isPartial) {
  const own = topics.filter((topic) => !isInternal(topic));
  const total = (rows, value) => sum(rows.map(value)) ?? 0;
  const traffic = (name) => total(topics, ({ rates }) => rates[name]);
  const active = nodes.filter(({ state }) => state === "running").length;
  const unhealthy = own.filter(({ problem, isMirrorStopped }) => problem !== null || isMirrorStopped).length;
  const partitions = plural(
    total(own, (topic) => topic.partitions),
    "partition",
  );
  const least = (text, lacksMore) => (isPartial || lacksMore ? `≥ ${text}` : text);
  const isUnmeasured = own.some((topic) => topic.measured < topic.partitions);
  const [bytes, records] = ["bytes", "records"].map((name) => total(own, (topic) => topic[name]));
  const lag = least(
    count(total(groups, (group) => group.lag)),
    groups.some((group) => group.unknown > 0),
  );
  const draining = nodes.filter(({ isDraining }) => isDraining).length;
  const serving = draining > 0 ? badge(`${draining} draining`, "warning") : "all active";
  const reporting = isPartial ? badge("data missing", "warning") : serving;
  return [
    ["Nodes", link(count(nodes.length), "nodes"), active < nodes.length ? badge(`${active} active`, "bad") : reporting],
    [
      "Topics",
      link(count(own.length), "topics"),
      unhealthy > 0 ? badge(`${count(unhealthy)} with problems`, "bad") : partitions,
    ],
    ["Size", least(size(bytes), isUnmeasured), least(plural(records, "record"), isUnmeasured)],
    ["Produced", least(rate(traffic("recordsIn"))), least(byteRate(traffic("bytesIn")))],
    ["Consumed", least(rate(traffic("recordsOut"))), least(byteRate(traffic("bytesOut")))],
    ["Total lag", link(lag, "groups"), `in ${plural(groups.length, "group")}`],
  ];
}

function highest(rows, value) {
  return rows
    .filter((row) => value(row) > 0)
    .sort((a, b) => value(b) - value(a))
    .slice(0, 5);
}

export async function overview(view) {
  const may = await permissions();
  const seesCluster = may.cluster("Describe");
  const [group, topic] = [GROUP_COLUMNS, TOPIC_COLUMNS];
  const lagging = dataTable([group.name, group.lag, group.trend, group.age], { empty: "No group is behind." });
  const empty = "No traffic in the last minute. Open a topic to produce a test record.";
  const busiest = dataTable([topic.name, topic.recordsIn, topic.bytesIn, topic.bytesOut], { empty });
  const [verdict, numbers] = [element("span"), element("div")];
  const { bytes, records, lag, latency, stored, free } = CHARTS;
  const content = element(
    "div",
    {},
    numbers,
    charts([bytes, records, lag, ...(seesCluster ? [latency, stored, free] : [])]),
    element(
      "div",
      { className: "columns" },
      section("Groups with the most lag", lagging),
      section("Busiest topics", busiest),
    ),
  );
  const scope = may.hasAuthorizer && note("These figures cover the topics and groups that you may describe.");
  let [sums, backups] = [null, null];
  const draw = () => replace(numbers, sums && figures(...sums, backups && backupFigure(backups, may.cluster("Alter"))));
  const showBackups = (latest) => {
    backups = latest;
    draw();
  };
  replace(view, pageHead("Overview", verdict), seesCluster && status(verdict, showBackups), scope, content);
  keepCurrent(content, async () => {
    const [{ nodes }, { topics, omissions }, listed] = await Promise.all([
      call("cluster"),
      activity("topics"),
      activity("groups"),
    ]);
    const groups = listed.groups;
    sums = totals(nodes, topics, groups, omissions.length + listed.omissions.length > 0);
    draw();
    lagging.set(highest(groups, (group) => group.lag));
    busiest.set(
      highest(
        topics.filter((topic) => !isInternal(topic)),
        ({ rates }) => rates.bytesIn + rates.bytesOut,
      ),
    );
    return [...omissions, ...listed.omissions];
  });
}
