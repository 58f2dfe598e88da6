// The list of groups: which one is behind?

import { activity, keepCurrent } from "./api.js";
import { badge, element, link, pageHead } from "./dom.js";
import { count, duration, plural, sum } from "./format.js";
import { dataTable, linked, number, text } from "./table.js";

/** Milliseconds. A shorter delay is that of periodic commits, between which the lag rises and falls. */
const COMMIT_DELAY = 15_000;

/** Adds the sums over the group's topics. */
export function withTotals(group) {
  const all = (name) =>
    Object.values(group.topics)
      .map((topic) => topic[name])
      .filter((value) => value !== null);
  const ageMs = all("ageMs").length === 0 ? null : Math.max(...all("ageMs"));
  return { ...group, lag: sum(all("lag")), trend: sum(all("trend")), unknown: sum(all("unknown")), ageMs };
}

export function unknownLag(partitions) {
  return `The lag excludes ${plural(partitions, "partition")} without a committed offset or a leader.`;
}

export function lagText(lag, { unknown }) {
  return unknown > 0 && lag !== null ? element("abbr", { title: unknownLag(unknown) }, `≥ ${count(lag)}`) : count(lag);
}

export function trendText(trend, { lag, ageMs }) {
  if (lag === 0 || (ageMs > 0 && ageMs < COMMIT_DELAY)) {
    return element("span", { className: "good" }, "keeping up");
  }
  if (Math.abs(trend) < 0.5) {
    return element("span", { className: "note" }, trend === null ? "–" : "steady");
  }
  const [className, arrow] = trend > 0 ? ["bad", "▲"] : ["good", "▼"];
  return element("span", { className }, `${arrow} ${count(Math.abs(trend))}/min`);
}

export function stateOf({ state, isBlocked }) {
  return isBlocked ? "Blocked" : state;
}

export function groupBadge(state) {
  return badge(state, { Stable: "good", Empty: "", Dead: "bad", Blocked: "bad" }[state] ?? "warning");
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
  state: text("State", stateOf, groupBadge),
  kind: text("Type", (row) => row.kind),
  topics: text("Topics", (row) => Object.keys(row.topics)[0], topicLinks, { kind: "wrap" }),
};

export function groupTable(scope, empty) {
  const findIn = ({ name, topics }) => `${name} ${Object.keys(topics)}`;
  const columns = Object.values(GROUP_COLUMNS).filter((column) => !scope.topics || column !== GROUP_COLUMNS.topics);
  const table = dataTable(columns, { sort: "-Lag", findIn, empty });
  keepCurrent(table, async () => {
    const { groups, omissions } = await activity("groups", scope);
    table.set(groups.map(withTotals));
    return omissions;
  });
  return table;
}

export function groups(view) {
  const empty = "No groups to show. Start a consumer, for example with: drave consume TOPIC --group NAME";
  view.append(pageHead("Groups"), groupTable({}, empty));
}
