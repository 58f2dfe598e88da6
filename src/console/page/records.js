// The table of records, and their export.

import { attempt, call, command, request } from "./api.js";
import { changeButton } from "./changes.js";
import { contentView, headerView, isWhole, preview, save } from "./content.js";
import { actions, badge, button, element, link, note, notice, replace } from "./dom.js";
import { plural, size, time } from "./format.js";
import { FORMATS } from "./schemas.js";
import { number, tableFrame, text } from "./table.js";

const TRANSACTIONS = {
  aborted: ["aborted", "bad", "Consumers with read_committed skip this record"],
  unstable: ["undecided", "warning", "Its transaction, or an earlier one, is still open"],
};

function placeOf(topic, { partition, offset }) {
  return { topic: topic.name, topicId: topic.id, partition, offset };
}

function details(cell, topic, record) {
  const { partition, offset, headers, transaction } = record;
  const load = (isKey) => async () => (await request("content", { ...placeOf(topic, record), isKey })).arrayBuffer();
  const complete = () => attempt(cell, async () => details(cell, topic, await call("record", placeOf(topic, record))));
  const isPartial = !isWhole(record) || [record.key, record.value].some((part) => part?.undecoded);
  const address = link("Link to this record", "topics", topic.name);
  address.href += `?${new URLSearchParams({ start: "below", partition, offset })}`;
  const facts = [
    plural(record.bytes, "byte"),
    record.compression,
    transaction === "committed" && "committed transaction",
  ];
  const pairs = headers.flatMap(({ name, value }) => [
    element("dt", {}, headerView(name)),
    element("dd", {}, headerView(value)),
  ]);
  const subject = async () => (await call("record", placeOf(topic, record))).timestamp;
  const again = (...options) =>
    command(["produce"], [`--again=${topic.name}:${partition}:${offset}`, ...options], topic.name);
  replace(
    cell,
    isPartial &&
      notice(
        !isWhole(record) && "Only the beginning of this record is shown. ",
        button("Load the whole record", complete),
      ),
    contentView("Value", record.value, load(false)),
    contentView("Key", record.key, load(true)),
    headers.length > 0 &&
      element("section", {}, element("h3", {}, "Headers"), element("dl", { className: "headers" }, ...pairs)),
    actions(
      topic.mayWrite && changeButton("Send again", again(), { subject }),
      topic.mayWrite &&
        topic.deletesKeys &&
        record.key !== null &&
        changeButton("Delete this key", again("--tombstone"), { subject, isDangerous: true }),
      address,
      note(facts.filter(Boolean).join(" · ")),
    ),
  );
}

function columns({ isSchedule }) {
  const opener = (offset, { partition }) =>
    element(
      "button",
      { type: "button", ariaExpanded: "false", ariaLabel: `Partition ${partition}, offset ${offset}` },
      offset,
    );
  const labels = (content, format) => [
    format in FORMATS && badge(FORMATS[format], "info"),
    content?.variant && badge(content.variant, "", content.origin),
    Boolean(content?.undecoded) && badge("not decoded", "warning", content.undecoded),
  ];
  const keyCell = (key, { keyFormat }) => actions(...labels(key, keyFormat), preview(key));
  const valueCell = (value, { transaction, format }) =>
    actions(
      transaction in TRANSACTIONS && badge(...TRANSACTIONS[transaction]),
      ...labels(value, format),
      value === null ? badge("tombstone") : preview(value),
    );
  return [
    text("Timestamp", (row) => row.timestamp, time, { kind: "when" }),
    ...(isSchedule ? [text("Due", (row) => row.due, time, { kind: "when" })] : []),
    number("Partition", (row) => row.partition),
    number("Offset", (row) => row.offset, opener, { kind: "number offset" }),
    text("Key", (row) => row.key, keyCell, { kind: "record-key" }),
    text("Value", (row) => row.value, valueCell, { kind: "record-value" }),
    number("Size", (row) => row.bytes, size, { kind: "number bytes" }),
  ];
}

/** A table of records, each of which opens in place. */
export function recordTable(topic) {
  const { frame, heads, body, rowOf } = tableFrame(columns(topic));
  frame.classList.add("records");
  const wide = (className, ...content) =>
    element("tr", { className }, element("td", { colSpan: heads.length }, ...content));
  const row = (record) => {
    const [summary, opened] = [rowOf(record), wide("opened")];
    const onclick = ({ target }) => {
      // A drag selects text.
      if (target.closest("button") || getSelection().isCollapsed) {
        summary.querySelector("button").ariaExpanded = String(!opened.isConnected);
        if (opened.isConnected) {
          return opened.remove();
        }
        details(opened.firstChild, topic, record);
        summary.after(opened);
      }
    };
    return Object.assign(summary, { record, onclick, className: `record ${record.transaction ?? ""}` });
  };
  const rows = () => [...body.rows].filter((row) => row.record);
  return {
    frame,
    records: () => rows().map((row) => row.record),
    append: (records) => body.append(...records.map(row)),
    prepend: (records) => body.prepend(...records.map(row)),
    markGap: (...content) => body.prepend(wide("gap", notice(...content))),
    /** Removes the rows after the first `most` records. Returns whether there were any. */
    trim: (most) => {
      const excess = rows()[most];
      while (excess?.parentNode) {
        body.lastChild.remove();
      }
      return excess !== undefined;
    },
  };
}

/** The record as `drave consume -o json` prints it. Numbers keep all digits. */
function exported(topic, { partition, offset, timestamp, key, value, headers }) {
  const json = (content) => JSON.stringify(content && (content.hex === null ? content.text : { hex: content.hex }));
  const named = headers.map((header) => `{"key":${json(header.name)},"value":${json(header.value)}}`);
  const place = `"topic":${JSON.stringify(topic.name)},"partition":${partition},"offset":${offset}`;
  return `{${place},"timestamp":${timestamp},"key":${json(key)},"value":${json(value)},"headers":[${named}]}\n`;
}

/** Saves whole records, in offset order so that an import keeps their order. Returns a sentence for each failure. */
export async function exportRecords(topic, records, onProgress) {
  const [lines, failures] = [[], []];
  for (const listed of records.toSorted((a, b) => a.partition - b.partition || a.offset - b.offset)) {
    onProgress(lines.length);
    const record = isWhole(listed) ? listed : await call("record", placeOf(topic, listed)).catch((error) => error);
    if (record.name === "AbortError") {
      throw record;
    }
    if (record instanceof Error || !isWhole(record)) {
      failures.push(
        `The file lacks offset ${listed.offset} of partition ${listed.partition}: ${record.message ?? "too many headers"}.`,
      );
    } else {
      lines.push(exported(topic, record));
    }
  }
  save(`${topic.name}.jsonl`, lines.join(""));
  return failures;
}
