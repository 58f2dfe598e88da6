// The overview of the whole cluster, as far as the user may describe it.

import { activity, call, keepCurrent, permissions, run } from "./api.js";
import { CHARTS, charts } from "./chart.js";
import { badge, element, figures, link, note, pageHead, replace, section, withCode } from "./dom.js";
import { byteRate, count, plural, rate, size, sum } from "./format.js";
import { GROUP_COLUMNS, withTotals } from "./groups.js";
import { dataTable, resultTable } from "./table.js";
import { TOPIC_COLUMNS, isInternal } from "./topics.js";

const STATUS_INTERVAL = 10_000;

/** The table of `drave status`, or the problems that `isWanted` selects. */
export function problemList({ rows, facts }, isWanted = () => true) {
  const problems = rows.map((row, at) => ({ row, ...facts.problems[at] })).filter(isWanted);
  const item = ({ row: [problem, consequence, remedy], isWarning }) => {
    const className = isWarning ? "notice" : "notice bad";
    return element("li", { className }, element("strong", {}, problem), note(consequence), note(...withCode(remedy)));
  };
  return problems.length > 0 && element("ul", { className: "problems" }, ...problems.map(item));
}

function status(verdict) {
  const list = element("div", { className: "limited" });
  const part = element("div", {}, list);
  const update = async () => {
    const results = await Promise.all([run(["status"]), run(["partition", "moving"])]).finally(() => replace(verdict));
    const [found, moves] = results.map(({ tables }) => tables[0]);
    const { rows } = found;
    replace(verdict, rows.length === 0 ? badge("✓ No problems", "good") : badge(plural(rows.length, "problem"), "bad"));
    replace(list, problemList(found), moves.rows.length > 0 && section("Ongoing reassignments", resultTable(moves)));
  };
  keepCurrent(part, update, STATUS_INTERVAL);
  return part;
}

function totals(nodes, topics, groups, isPartial) {
  const own = topics.filter((topic) => !isInternal(topic));
  const total = (rows, value) => sum(rows.map(value)) ?? 0;
  const traffic = (name) => total(topics, ({ rates }) => rates[name]);
  const active = nodes.filter(({ state }) => state === "running").length;
  const unhealthy = own.filter(({ problem }) => problem !== null).length;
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
  const reporting = isPartial ? badge("data missing", "warning") : "all active";
  return figures(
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
  );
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
  replace(view, pageHead("Overview", verdict), seesCluster && status(verdict), scope, content);
  keepCurrent(content, async () => {
    const [{ nodes }, { topics, omissions }, listed] = await Promise.all([
      call("cluster"),
      activity("topics"),
      activity("groups"),
    ]);
    const groups = listed.groups.map(withTotals);
    replace(numbers, totals(nodes, topics, groups, omissions.length + listed.omissions.length > 0));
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
