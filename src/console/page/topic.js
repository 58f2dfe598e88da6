// The pages of one topic.

import { activity, attempt, command, keepCurrent, permissions, run } from "./api.js";
import { changeButton, changeForm, wordsOf } from "./changes.js";
import { CHARTS, charts } from "./chart.js";
import { actions, element, field, figures, link, note, pageHead, replace, section, tabs } from "./dom.js";
import { recordEditor } from "./editor.js";
import { byteRate, count, rate, size } from "./format.js";
import { groupTable } from "./groups.js";
import { icebergTable } from "./iceberg.js";
import { problemList } from "./overview.js";
import { dueIn, queueRows, scheduleBadge } from "./queues.js";
import { recordSearch } from "./search.js";
import { settings } from "./settings.js";
import { commandTable } from "./table.js";
import { isInternal, kindBadges, measured, stateBadge } from "./topics.js";

function summary(topic) {
  const { fifo, rates, schedule, target } = topic;
  const all = figures(
    ["Partitions", count(topic.partitions), `replication factor ${topic.replicas}`],
    ["Records", measured(count)(topic.records, topic), measured(size)(topic.bytes, topic)],
    ["Produced", rate(rates.recordsIn), byteRate(rates.bytesIn)],
    !schedule && ["Consumed", rate(rates.recordsOut), byteRate(rates.bytesOut)],
    fifo && ["Duplicates dropped", count(fifo.duplicates), `deduplication ids: ${count(fifo.ids)}`],
    schedule && [
      "Pending",
      measured(count)(schedule.pending, topic),
      schedule.nextDue !== null && `next due ${dueIn(schedule.nextDue)}`,
    ],
    schedule && ["Target", target ? link(target, "topics", target) : "–", scheduleBadge(schedule)],
  );
  all.classList.add("strip");
  return all;
}

function reassignment(topic) {
  const fields = [
    field("Partition", "partition", { type: "number", min: 0, required: true }),
    field("Replicas, preferred leader first", "nodes", { required: true, placeholder: "1, 2, 3" }),
  ];
  const build = ({ partition, nodes }) =>
    command(["partition", "move"], [`--to=${wordsOf(nodes).join(",")}`], topic, partition);
  return changeForm("Reassign a partition", fields, build);
}

function replicationFactor(topic) {
  const fields = [field("New replication factor", "replicas", { type: "number", min: 1, required: true })];
  const build = ({ replicas }) => command(["topic", "set"], [`--replicas=${replicas}`], topic);
  return changeForm("Change the replication factor", fields, build);
}

async function partitions(view, topic, may, isReadOnly) {
  const fields = [field("New partition count", "partitions", { type: "number", min: 2, required: true })];
  const grow = ({ partitions }) => command(["topic", "set"], [`--partitions=${partitions}`], topic);
  const damage = element("div");
  view.append(
    damage,
    actions(
      may.topic("Alter") && !isReadOnly && changeForm("Add partitions", fields, grow),
      may.cluster("Alter") && reassignment(topic),
      may.cluster("Alter") && replicationFactor(topic),
    ),
    commandTable(command(["topic", "show"], [], topic), { without: ["topic"] }),
  );
  if (may.cluster("Describe")) {
    await attempt(damage, async () => {
      const [found] = (await run(["status"])).tables;
      replace(
        damage,
        problemList(found, ({ damagedTopic }) => damagedTopic === topic),
      );
    });
  }
}

function groupRemoval(name) {
  const fields = [field("Group", "group", { required: true })];
  return changeForm("Remove a group", fields, ({ group }) => command(["queue", "remove-group"], [], name, group));
}

function queue(view, name, mayChange) {
  const details = commandTable(command(["queue", "show"], [], name), { interval: 30_000 });
  view.append(section("Workers", queueRows(name)), section("Details", details));
  view.append(actions(mayChange && groupRemoval(name)));
}

function deletion(view, name, isQueue) {
  const subject = async () => (await activity("topics", { topics: [name] })).topics[0]?.id;
  const leave = () => link("", "topics").click();
  const offer = (label, words, effect, done) => {
    const how = { isDangerous: true, name, subject, done };
    view.append(section(label, note(effect), changeButton(label, command(words, [], name), how)));
  };
  if (isQueue) {
    offer("Delete the queue", ["queue", "delete"], "Its group, delayed jobs and dead letters go with it.", leave);
  }
  offer("Delete all records", ["topic", "empty"], "The topic and its settings remain. This cannot be undone.");
  offer("Delete the topic", ["topic", "delete"], "Producers and consumers can no longer use it.", leave);
}

export async function topic(view, name, chosen) {
  const scope = { topics: [name] };
  const [
    may,
    {
      topics: [found],
    },
  ] = await Promise.all([permissions(scope), activity("topics", scope)]);
  const missing = "This topic does not exist, or you may not describe it.";
  if (found === undefined) {
    return view.append(pageHead(name), element("p", { className: "empty" }, missing));
  }
  const [head, numbers] = [pageHead(name), element("div")];
  const show = (topic) => {
    replace(head.lastChild, ...kindBadges(topic), stateBadge(topic));
    replace(numbers, summary(topic));
  };
  show(found);
  view.append(head, element("div", {}, numbers));
  keepCurrent(view.lastChild, async () => {
    const { topics, omissions } = await activity("topics", scope);
    topics.forEach(show);
    head.lastChild.hidden = numbers.hidden = topics.length === 0;
    return topics.length === 0 ? [missing] : omissions;
  });
  const isReadOnly = found.kinds.includes("read-only mirror");
  const isQueue = found.kinds.includes("queue");
  const source = {
    name,
    isSchedule: found.kinds.includes("schedule"),
    deletesKeys: ["compacted", "schedule"].some((kind) => found.kinds.includes(kind)),
    mayWrite: may.topic("Write") && !isInternal(found) && !isReadOnly,
  };
  const empty = "No group that you may describe reads this topic. Consumers without a group are not listed.";
  return tabs(view, ["topics", name], chosen, [
    may.topic("Read") && ["records", "Records", (part) => recordSearch(part, source)],
    source.mayWrite && ["produce", "Produce", (part) => recordEditor(part, source)],
    isQueue && ["queue", "Queue", (part) => queue(part, name, may.topic("AlterConfigs"))],
    ["consumers", "Consumers", (part) => part.append(groupTable(scope, empty))],
    ["traffic", "Traffic", (part) => part.append(charts([CHARTS.bytes, CHARTS.records, CHARTS.lag], () => scope))],
    ["partitions", "Partitions", (part) => partitions(part, name, may, isReadOnly)],
    !isInternal(found) && !isQueue && !source.isSchedule && ["table", "Table", (part) => icebergTable(part, name, may)],
    may.topic("DescribeConfigs") && [
      "settings",
      "Settings",
      (part) => settings(part, "topic", name, may.topic("AlterConfigs")),
    ],
    may.topic("Delete") && !isInternal(found) && ["change", "Delete", (part) => deletion(part, name, isQueue)],
  ]);
}
