// The list of topics.

import { activity, command, keepCurrent, permissions } from "./api.js";
import { changeForm, given } from "./changes.js";
import { actions, badge, checkbox, choice, element, field, link, pageHead, parameters, setParameters } from "./dom.js";
import { byteRate, count, rate, size } from "./format.js";
import { dataTable, linked, number, text } from "./table.js";

/** The worst one first. */
const STATES = {
  offline: ["no leader", "bad"],
  refusing: ["rejects acks=all", "bad"],
  stopped: ["mirror stopped", "bad"],
  unknown: ["unknown", "bad", "The controllers have no quorum: writes stop if an in-sync replica has failed"],
  behind: ["under-replicated", "warning"],
  paused: ["mirror paused", "warning"],
  healthy: ["healthy", "good"],
};

function stateOf({ problem, isMirrorStopped, isMirrorPaused, isStateUnknown }) {
  const all = [problem, isMirrorStopped && "stopped", isStateUnknown && "unknown", isMirrorPaused && "paused", "healthy"];
  return Object.keys(STATES).find((state) => all.includes(state));
}

export const isInternal = ({ kinds }) => kinds.includes("internal");
export const stateBadge = (topic) => badge(...STATES[stateOf(topic)]);
export const kindBadges = ({ kinds }) => kinds.map((kind) => badge(kind, "info"));

/** Marks a figure that lacks the partitions whose leaders have not reported. */
export function measured(format) {
  return (value, { measured, partitions }) =>
    measured >= partitions
      ? format(value)
      : element("abbr", { title: `${measured} of ${partitions} partitions were measured` }, `≥ ${format(value)}`);
}

const RATE = { hint: "The average over the last minute" };

export const TOPIC_COLUMNS = {
  name: linked("Topic", "topics"),
  kind: text(
    "Kind",
    (row) => row.kinds.join() || null,
    (kinds, row) => kinds && actions(...kindBadges(row)),
  ),
  state: text(
    "State",
    (row) => Object.keys(STATES).indexOf(stateOf(row)),
    (_, row) => stateBadge(row),
  ),
  partitions: number("Partitions", (row) => row.partitions),
  replicas: number("Replicas", (row) => row.replicas, count, { hint: "The replication factor" }),
  size: number("Size", (row) => row.bytes, measured(size), { hint: "One replica of each partition" }),
  records: number("Records", (row) => row.records, measured(count), {
    hint: "The retained offsets, including those of compacted records and transaction markers",
  }),
  recordsIn: number("Records in", (row) => row.rates.recordsIn, rate, RATE),
  recordsOut: number("Records out", (row) => row.rates.recordsOut, rate, RATE),
  bytesIn: number("Bytes in", (row) => row.rates.bytesIn, byteRate, RATE),
  bytesOut: number("Bytes out", (row) => row.rates.bytesOut, byteRate, RATE),
};

const amount = (title, name, more) => field(title, name, { type: "number", min: 1, placeholder: "default", ...more });

function creation() {
  const placeholder = "retention.ms=7d\ncleanup.policy=compact,delete";
  const fields = [
    field("Name", "name", { required: true }),
    amount("Partitions", "partitions"),
    amount("Replication factor", "replicas"),
    field("Settings, one per line", "settings", { placeholder, rows: 3 }, "textarea"),
  ];
  const build = ({ name, settings, ...counts }) => {
    // A comma or a space separates two settings only if a key follows.
    const configs = settings
      .trim()
      .split(/\s*\n\s*|[\s,]+(?=[\w.]+=)/)
      .flatMap((config) => given({ config }));
    const words = command(["topic", "create"], [...given(counts), ...configs], name);
    return { words, done: () => link("", "topics", name).click() };
  };
  return changeForm("Create a topic", fields, build, "primary");
}

export function queueCreation() {
  const fields = [
    field("Name", "name", { required: true }),
    field("Share group of the workers", "group", { required: true }),
    amount("Partitions", "partitions"),
    field("Retry a failing job for", "retry-for", { defaultValue: "6h", placeholder: "about 15s" }),
    amount("Or a number of delivery attempts", "attempts", { min: 2 }),
    field("Time that a worker has for one poll", "lock", { placeholder: "30m" }),
    field("Time to live, such as 1h", "ttl", { placeholder: "no limit" }),
    amount("Maximum jobs per partition", "max-records", { placeholder: "no limit" }),
    choice("Order", "order", { "": "default", key: "by key" }),
  ];
  const build = ({ name, ...options }) => ({
    words: command(["queue", "create"], given(options.attempts ? { ...options, "retry-for": "" } : options), name),
    done: () => link("", "topics", name).click(),
  });
  return changeForm("Create a queue", fields, build);
}

export async function topics(view) {
  const { createsTopics } = await permissions();
  let all = [];
  const draw = () => table.set(all.filter((topic) => parameters().internal || !isInternal(topic)));
  const onchange = ({ target }) => {
    setParameters({ internal: target.checked });
    draw();
  };
  const table = dataTable(Object.values(TOPIC_COLUMNS), {
    sort: "Topic",
    findIn: ({ name, kinds }) => `${name} ${kinds}`,
    tools: [checkbox("Show internal topics", { checked: "internal" in parameters(), onchange })],
    empty: createsTopics
      ? "No topics yet. Choose “Create a topic” to add one."
      : "You may not describe any topic. Ask an administrator for an ACL.",
  });
  view.append(pageHead("Topics", createsTopics && creation(), createsTopics && queueCreation()), table);
  keepCurrent(table, async () => {
    const { topics, omissions } = await activity("topics");
    all = topics;
    draw();
    return omissions;
  });
}
