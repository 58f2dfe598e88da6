// The list of groups: which one is behind?

import { activity, keepCurrent } from "./api.js";
import { badge, element, link, pageHead } from "./dom.js";
import { count, duration, plural } from "./format.js";
import { dataTable, linked, number, text } from "./table.js";

export function unknownLag(partitions) {
  return `The lag excludes ${plural(partitions, "partition")} without a committed offset or a leader.`;
}

export function lagText(lag, { unknown }) {
  return unknown > 0 && lag !== null ? element("abbr", { title: unknownLag(unknown) }, `≥ ${count(lag)}`) : count(lag);
}

export function trendText(trend, { verdict }) {
  const rate = `${count(Math.abs(trend))}/min`;
  const [className, text] = {
    keepingUp: ["good", "keeping up"],
    growing: ["bad", `▲ ${rate}`],
    shrinking: ["good", `▼ ${rate}`],
    steady: ["note", "steady"],
    unknown: ["note", "–"],
  }[verdict];
  return element("span", { className }, text);
}

export function groupBadge(state) {
  return badge(state, { Stable: "good", "SQS workers": "good", Empty: "", Dead: "bad", Blocked: "bad" }[state] ?? "warning");
}

function topicLinks(_, { topics }) {
  const [first, ...rest] = Object.keys(topics);
  const more =
    rest.length > 0 && element("span", { className: "note", title: rest.join(", ") }, ` and ${rest.length} more`);
  return first && element("span", {}, link(first, "topics", first), more);
}

export const GROUP_COLUMNS = {
  name: linked("Group", "groups"),
  lag: number("Lag", (row) => row.lag, lagText),
  trend: number("Trend", (row) => row.trend, trendText, { hint: "The change of the lag over the last five minutes" }),
  age: number("Oldest unread", (row) => row.ageMs, duration, { hint: "The age of the oldest unread record" }),
  members: number("Members", (row) => row.members),
  state: text("State", (row) => row.condition, groupBadge),
  kind: text("Type", (row) => row.kind),
  topics: text("Topics", (row) => Object.keys(row.topics)[0], topicLinks, { kind: "wrap" }),
};

export function groupTable(scope, empty) {
  const findIn = ({ name, topics }) => `${name} ${Object.keys(topics)}`;
  const columns = Object.values(GROUP_COLUMNS).filter((column) => !scope.topics || column !== GROUP_COLUMNS.topics);
  const table = dataTable(columns, { sort: "-Lag", findIn, empty });
  keepCurrent(table, async () => {
    const { groups, omissions } = await activity("groups", scope);
    table.set(groups);
    return omissions;
  });
  return table;
}

export function groups(view) {
  const empty = "No groups to show. Start a consumer, for example with: drave consume TOPIC --group NAME";
  view.append(pageHead("Groups"), groupTable({}, empty));
}
