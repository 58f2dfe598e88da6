// The pages of one consumer, share or streams group.

import { activity, command, keepCurrent, permissions, run } from "./api.js";
import { changeButton, changeForm, given } from "./changes.js";
import { CHARTS, charts } from "./chart.js";
import {
  actions,
  badge,
  choice,
  element,
  field,
  figures,
  link,
  note,
  pageHead,
  replace,
  section,
  tabs,
} from "./dom.js";
import { count, duration, time as localTime } from "./format.js";
import { groupBadge, lagText, trendText, unknownLag } from "./groups.js";
import { countedSince, waiting } from "./queues.js";
import { settings } from "./settings.js";
import { commandTable } from "./table.js";

const POSITIONS = {
  start: "the earliest offset",
  end: "the latest offset",
  time: "a timestamp",
  offset: "a specific offset",
  by: "the current offset plus a shift (negative to rewind)",
};

function reset(group) {
  const kind = choice("Reset to", "to", POSITIONS);
  const at = field("Time", "time", { type: "datetime-local", step: 1, required: true });
  const amount = field("Offset or shift", "number", { pattern: "-?[0-9]{1,18}", required: true });
  const showApplicable = () => {
    at.hidden = at.control.disabled = kind.control.value !== "time";
    amount.hidden = amount.control.disabled = !["offset", "by"].includes(kind.control.value);
  };
  kind.onchange = showApplicable;
  showApplicable();
  const fields = [kind, at, amount, field("Limit to topics or partitions, such as orders:0,1", "topics")];
  const build = ({ to, time, number, topics }) => {
    const chosen = { time: { to: time && `@${new Date(time).getTime()}` }, offset: { to: number }, by: { by: number } }[
      to
    ];
    const position = given(chosen ?? { to });
    return command(
      ["group", "seek"],
      [...position, ...topics.split(/\s+/).flatMap((topic) => given({ topic }))],
      group,
    );
  };
  return changeForm("Reset offsets", fields, build);
}

async function deadLetters(view, { name, deadLetterTopic }, mayRedrive) {
  if (deadLetterTopic === null) {
    const advice = "To keep failed records, set errors.deadletterqueue.topic.name in the group's settings.";
    return view.append(
      element("p", { className: "empty" }, `This group has no dead-letter topic that you may describe. ${advice}`),
    );
  }
  const { rows } = (await run(command(["group", "show"], [], name))).tables[0];
  // That group stores the position of the last redrive.
  const may = await permissions({ group: `${name}.redrive`, topics: [...new Set(rows.map(([topic]) => topic))] });
  const redrive = ({ topic, partition, offset }) => [
    may.topic("Read", topic) &&
      changeButton("Redrive", command(["group", "redrive"], [`--record=${topic}:${partition}:${offset}`], name)),
  ];
  const empty = "None of these records is a dead letter of this group.";
  const options = { buttons: mayRedrive && redrive, cells: { time: localTime }, empty };
  const words = command(["group", "discard"], [], name);
  const subject = async () => (await run(words)).lines.join();
  const discard = changeButton("Discard all", words, { isDangerous: true, subject });
  view.append(
    mayRedrive
      ? actions(
          may.group("Read") && changeButton("Redrive all new records", command(["group", "redrive"], [], name)),
          discard,
        )
      : "",
    note(
      "This list covers the last 100 records in each partition of ",
      deadLetterTopic ? link(deadLetterTopic, "topics", deadLetterTopic) : "the dead-letter topic",
      ", cut to 1,000 bytes. Search that topic for the rest. Redriven and discarded records stay listed. ",
      "A record that is deleted, or that you may not read, has no key and value here.",
    ),
    commandTable(command(["group", "dead-letters"], [], name), options),
  );
}

function summary(group, report) {
  const isShared = group.kind === "share";
  return figures(
    [
      isShared ? "Waiting" : "Lag",
      lagText(isShared ? waiting(group) : group.lag, group),
      // The rates below give the verdict on a recent lag.
      (isShared || group.verdict !== "keepingUp" || group.lag === 0) && trendText(group.trend, group),
    ],
    isShared && ["In flight", count(group.inFlight)],
    isShared && ["Redelivered", count(group.redelivered), countedSince(report)],
    isShared && ["Dead-lettered", count(group.deadLettered), countedSince(report)],
    ["Oldest unread", duration(group.ageMs)],
    ["Members", count(group.members)],
  );
}

function stuckRecord({ text, topic, partition, offset }) {
  const record = link("Show that record", "topics", topic);
  record.href += `?${new URLSearchParams({ start: "below", partition, offset })}`;
  return element("span", { className: "bad" }, `${text}. `, record);
}

export async function group(view, name, chosen) {
  const first = await activity("groups", { group: name });
  const missing = "This group was not found, or you may not describe it.";
  let [found] = first.groups;
  if (found === undefined) {
    return view.append(pageHead(name), element("p", { className: "empty" }, [missing, ...first.omissions].join(" ")));
  }
  const [own, letters] = [Object.keys(found.topics), [found.deadLetterTopic].filter(Boolean)];
  const may = await permissions({ group: name, topics: [...own, ...letters] });
  const mayRead = (topic) => may.topic("Read", topic);
  const [state, numbers] = [actions(), element("div", {}, summary(found, first))];
  const done = () => link("", "groups").click();
  const remove = changeButton("Delete the group", command(["group", "delete"], [], name), { isDangerous: true, done });
  const mayReset = may.group("Read") && (own.some(mayRead) || may.cluster("Describe"));
  view.append(
    pageHead(name, state, mayReset && reset(name), may.group("Delete") && remove),
    element("div", {}, numbers),
  );
  keepCurrent(view.lastChild, async () => {
    const report = await activity("groups", { group: name });
    const { groups, omissions } = report;
    found = groups[0] ?? found;
    replace(state, badge(found.kind, "info"), groupBadge(found.condition));
    replace(numbers, summary(found, report));
    return [
      ...omissions,
      groups.length === 0 && missing,
      found.isBlocked && "Delivery is blocked. The overview, or the list of partitions, shows the cause.",
      found.unknown > 0 && unknownLag(found.unknown),
    ].filter(Boolean);
  });
  const show = (options, more) => commandTable(command(["group", "show"], options, name), more);
  const progress = (part) =>
    part.append(
      charts([CHARTS.lag, CHARTS.progress], () => ({ group: name, topics: Object.keys(found.topics) })),
      section(
        "Members",
        show(["--members"], { empty: "No members. Start a consumer to continue from the offsets below." }),
      ),
      section(
        "Partitions",
        show([], {
          headings: ({ facts }) => [...(facts.stuck ?? []).map(stuckRecord), ...(facts.activity ?? [])],
          empty: "No committed offsets for topics that you may describe.",
        }),
      ),
    );
  const listsLetters = found.kind === "share" && may.group("DescribeConfigs") && [...own, ...letters].every(mayRead);
  return tabs(view, ["groups", name], chosen, [
    ["progress", "Progress", progress],
    listsLetters && ["dead-letters", "Dead letters", (part) => deadLetters(part, found, may.group("Read"))],
    may.group("DescribeConfigs") && [
      "settings",
      "Settings",
      (part) => settings(part, "group", name, may.group("AlterConfigs")),
    ],
  ]);
}
