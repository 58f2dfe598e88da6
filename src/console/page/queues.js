// Share groups and schedules.

import { activity, cluster, keepCurrent, permissions } from "./api.js";
import { badge, element, link, note, pageHead, section } from "./dom.js";
import { clock, count, duration, plural, time } from "./format.js";
import { GROUP_COLUMNS, lagText } from "./groups.js";
import { dataTable, linked, number, text } from "./table.js";
import { measured, queueCreation } from "./topics.js";

/** The lag of a share group includes its records in flight. */
export function waiting({ lag, inFlight }) {
  return lag === null ? null : Math.max(0, lag - inFlight);
}

/** The period that the counts of failures cover. A restart clears those of its node. */
export function countedSince({ historyStarts }) {
  const start = Math.max(...Object.values(historyStarts));
  return start > Date.now() - 3_540_000 ? `complete since ${clock(start)}, when a node started` : "in the last hour";
}

export function dueIn(due) {
  const left = due - Date.now();
  return left >= 0 ? `in ${duration(left)}` : `${duration(-left)} ago`;
}

export function scheduleBadge({ isStopped, isPaused }) {
  if (isPaused) {
    return badge("paused", "warning");
  }
  return isStopped ? badge("stopped", "bad", "The overview shows the cause") : badge("delivering", "good");
}

const HOUR = { hint: "In the last hour" };
const alarming = (value) => element("span", { className: value > 0 ? "bad" : "" }, count(value));

const SHARE_COLUMNS = [
  GROUP_COLUMNS.name,
  GROUP_COLUMNS.state,
  number("Waiting", waiting, lagText),
  number("In flight", (row) => row.inFlight),
  number("Redelivered, 1 h", (row) => row.redelivered, count, HOUR),
  number("Dead-lettered, 1 h", (row) => row.deadLettered, alarming, HOUR),
  number(
    "Dead-letter topic",
    (row) => row.deadLetters,
    (records, { name }) => (records === null ? "–" : link(plural(records, "record"), "groups", name, "dead-letters")),
    { hint: "All records in that topic, including redriven ones and those of groups that share it" },
  ),
  GROUP_COLUMNS.age,
  GROUP_COLUMNS.members,
  GROUP_COLUMNS.topics,
];

const SQS_COLUMN = text("SQS queue", (row) => row.sqsQueues?.join(", "));
const sqsColumns = () => (cluster.sqs ? [SQS_COLUMN] : []);

const SCHEDULE_COLUMNS = [
  linked("Schedule", "topics"),
  linked("Target", "topics", (row) => row.target),
  text(
    "State",
    (row) => row.schedule && scheduleBadge(row.schedule).textContent,
    (state, row) => state && scheduleBadge(row.schedule),
  ),
  number("Pending", (row) => row.schedule?.pending, measured(count)),
  number("Set aside", (row) => row.schedule?.setAside, alarming, {
    hint: "Rejected by the target: see drave topic set-aside",
  }),
  number("Next due", (row) => row.schedule?.nextDue, time),
];

function shareRows(groups, topics) {
  const records = new Map(topics.map(({ name, records }) => [name, records]));
  const row = (group) => ({ ...group, deadLetters: records.get(group.deadLetterTopic) });
  return groups.filter(({ kind }) => kind === "share").map(row);
}

/** The rows of the Queues page for the share groups of one topic. */
export function queueRows(topic) {
  const empty = "No share group that you may describe reads this queue yet.";
  const table = dataTable([...SHARE_COLUMNS.slice(0, -1), ...sqsColumns()], { sort: "-Waiting", empty });
  keepCurrent(table, async () => {
    const { groups, omissions } = await activity("groups", { topics: [topic] });
    const letters = await activity("topics", { topics: groups.flatMap((group) => group.deadLetterTopic ?? []) });
    table.set(shareRows(groups, letters.topics));
    return omissions;
  });
  return table;
}

export async function queues(view) {
  const may = await permissions();
  const empty = "No share groups to show. Start a worker, for example with: drave consume TOPIC --share NAME";
  const shared = dataTable([...SHARE_COLUMNS, ...sqsColumns()], { sort: "-Waiting", empty });
  const advice = "No schedules to show. For delayed delivery, create a topic with the setting drave.schedule.target.";
  const schedules = dataTable(SCHEDULE_COLUMNS, { sort: "Schedule", empty: advice });
  const period = note();
  view.append(
    pageHead("Queues", may.createsTopics && queueCreation()),
    cluster.sqs ? note(`SQS clients reach these queues at ${cluster.sqs}`) : "",
    element("div", {}, section("Share groups", shared, period), section("Schedules", schedules)),
  );
  keepCurrent(view.lastChild, async () => {
    const [{ groups, omissions }, listed] = await Promise.all([activity("groups"), activity("topics")]);
    shared.set(shareRows(groups, listed.topics));
    period.textContent = `Redelivered and dead-lettered records: ${countedSince(listed)}.`;
    period.hidden = !groups.some(({ kind }) => kind === "share");
    schedules.set(listed.topics.filter(({ kinds }) => kinds.includes("schedule")));
    return [...omissions, ...listed.omissions];
  });
}
