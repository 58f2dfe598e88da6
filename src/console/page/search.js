// A search for records. It is either complete, or says what it has left out.

import { attempt, call, pause } from "./api.js";
import { conditions, searchForm, searchOf } from "./conditions.js";
import { actions, button, checkbox, element, note, notice, replace, setParameters } from "./dom.js";
import { count, plural } from "./format.js";
import { exportRecords, recordTable } from "./records.js";

/** A search pauses after this many records. */
const PAGE = 50;
/** Milliseconds between two requests for new records. */
const FOLLOW_INTERVAL = 1500;
/** The list of a followed topic keeps this many records. */
const MAX_FOLLOWED = 1000;
/** If more records arrive in one interval, the list skips to the newest. */
const MAX_BURST = 500;

const LATE_RECORDS =
  "This search starts where the log reaches that time. To include records that arrived later with an earlier timestamp, choose the full scan.";

/** The records that one search has found, and the offsets at which it continues. */
class Results {
  scanned = 0;
  remaining = 0;
  /** The search has reached the end of every partition. `remaining` lacks those without a leader. */
  isFinished = false;
  notJson = 0;
  undecoded = 0;
  /** Sentences about missing records. Those about partitions that can be retried are by partition. */
  omissions = new Set();
  unread = new Map();

  constructor(topic, wanted) {
    // The first response adds the id of the topic.
    this.topic = { ...topic };
    Object.assign(this, searchOf(topic.name, wanted), { wanted, table: recordTable(this.topic) });
    if (wanted.start === "before") {
      this.omissions.add(LATE_RECORDS);
    }
  }

  /** Whether `next` can find further records. */
  get hasMore() {
    return !this.isFinished || this.unread.size > 0;
  }

  async read(start, signal) {
    const page = await call("records", { ...this.query, topicId: this.topic.id, start }, { signal });
    this.topic.id = page.topicId;
    this.notJson += page.notJson;
    this.undecoded += page.undecoded;
    page.gaps.forEach((gap) => this.omissions.add(gap));
    this.unread.clear();
    for (const { partition, reason } of page.unread) {
      const failure = `Partition ${partition} could not be read: ${reason}.`;
      if (partition in (this.positions ?? page.older)) {
        this.unread.set(partition, failure);
      } else {
        this.omissions.add(`${failure} Search again to include it.`);
      }
    }
    return page;
  }

  /** Adds the next records, and returns their number. */
  async next(signal) {
    const start = this.positions ? { [this.isForward ? "from" : "below"]: this.positions } : this.query.start;
    const page = await this.read(start, signal);
    this.positions = { ...this.positions, ...(this.isForward ? page.newer : page.older) };
    const isExact =
      !this.ends && this.wanted.start === "below" && this.query.filter.length === 0 && page.unread.length === 0;
    if (isExact && page.records[0]?.offset !== String(BigInt(this.wanted.offset))) {
      this.omissions.add(
        `There is no record at offset ${BigInt(this.wanted.offset)}. It may have been deleted or compacted.`,
      );
    }
    this.ends ??= page.newer;
    this.partitions ??= page.partitions;
    this.scanned += page.scanned;
    this.remaining = page.remaining;
    this.isFinished = !page.hasMore && this.unread.size === 0;
    this.table.append(page.records);
    return page.records.length;
  }

  /** Adds the records that have arrived since the last call. Returns whether more are waiting. */
  async follow(signal) {
    let [page, added] = [null, 0];
    do {
      page = await this.read({ from: this.ends }, signal);
      Object.assign(this.ends, page.newer);
      for (; this.partitions < page.partitions; this.partitions++) {
        this.ends[this.partitions] = "0";
      }
      this.table.prepend(page.records.reverse());
      added += page.records.length;
      this.scanned += page.scanned;
    } while (page.hasMore && page.records.length === PAGE && added < MAX_BURST);
    if (page.hasMore && added >= MAX_BURST) {
      await this.skipToNewest(signal);
    }
    if (this.table.trim(MAX_FOLLOWED)) {
      this.isTrimmed = true;
      this.omissions.add(
        `The list keeps the newest ${count(MAX_FOLLOWED)} records while following. Search again for older ones.`,
      );
    }
    return page.hasMore && added < MAX_BURST && this.unread.size === 0;
  }

  async skipToNewest(signal) {
    const { records, older, newer } = await this.read("newest", signal);
    const next = (partition) => BigInt(this.ends[partition] ?? 0);
    const skipped = Object.entries(older).filter(([partition, end]) => BigInt(end) > next(partition));
    if (skipped.length > 0) {
      const ranges = skipped.map(
        ([partition, end]) => `partition ${partition}: ${next(partition)}–${BigInt(end) - 1n}`,
      );
      const offsets = element("details", {}, element("summary", {}, "Skipped offsets"), ranges.join("; "));
      this.table.markGap(
        "Records were skipped here because they arrived too fast. Search from an offset to see them.",
        offsets,
      );
      this.omissions.add("Some new records were skipped. The list marks each gap.");
    }
    this.table.prepend(records.filter(({ partition, offset }) => BigInt(offset) >= next(partition)));
    Object.assign(this.ends, newer);
  }

  notices() {
    return [
      ...this.omissions,
      ...this.unread.values(),
      this.notJson > 0 && "The field search skipped records that are not JSON. A text search includes them.",
      this.undecoded > 0 &&
        "Some records could not be decoded, and were searched as bytes. Open one to see the reason.",
    ].filter(Boolean);
  }
}

export function recordSearch(view, topic) {
  const form = searchForm();
  const follow = checkbox("Follow new records");
  const [state, progress] = [
    element("span", { role: "status" }),
    element("progress", { ariaLabel: "Search progress" }),
  ];
  const [notices, exportReport, list, same] = [element("div"), element("div"), element("div"), element("pre")];
  /** `running` cancels the current work. */
  let [results, running] = [null, null];

  const draw = () => {
    const { table, scanned, remaining, hasMore, positions } = results;
    const [found, omitted] = [table.records().length, results.notices()];
    const isSearching = running !== null && !follow.control.checked;
    const extent = `${count(scanned)} of ${plural(scanned + remaining, "offset")} scanned`;
    const outcome = `${count(found)} found · ${hasMore ? extent : omitted.length > 0 ? "see the notes below" : "complete"}`;
    state.textContent = isSearching ? `Searching… ${positions ? outcome : ""}` : positions ? outcome : "Not searched";
    progress.value = scanned / (scanned + remaining || 1);
    progress.hidden = cancel.hidden = !isSearching;
    more.hidden = running !== null || !hasMore || !positions || results.isTrimmed === true;
    more.textContent = results.unread.size > 0 ? "Retry" : results.isForward ? "Newer records" : "Older records";
    follow.control.disabled = !positions || results.query.start !== "newest";
    save.disabled = found === 0;
    replace(notices, ...omitted.map((text) => notice(text)));
    // The previous list stays, dimmed, until the first response.
    list.inert = isSearching && !positions;
    if (!list.inert && list.firstChild !== table.frame) {
      const advice =
        scanned > 0
          ? "No record matches. Try fewer conditions."
          : "No records here. Produce one, or follow new records.";
      replace(list, found > 0 ? table.frame : !hasMore && element("p", { className: "empty" }, advice));
    }
  };
  /** Replaces the current work. */
  const begin = async (work) => {
    running?.abort();
    const own = new AbortController();
    running = own;
    draw();
    await attempt(view, () => work(own.signal));
    if (running === own) {
      running = null;
      follow.control.checked = false;
      draw();
    }
  };
  const findPage = async (signal) => {
    let found = 0;
    do {
      found += await results.next(signal);
      draw();
    } while (found < PAGE && results.hasMore && results.unread.size === 0);
  };
  const followNew = async (signal) => {
    while (follow.control.checked && view.isConnected && !signal.aborted) {
      let isBehind = false;
      await attempt(view, async () => {
        isBehind = !document.hidden && (await results.follow(signal));
      });
      draw();
      await pause(isBehind ? 0 : FOLLOW_INTERVAL);
    }
  };
  const exportListed = async () => {
    const listed = results.table.records();
    // An import would commit the others.
    const records = listed.filter(({ transaction }) => !transaction || transaction === "committed");
    const isPartial = results.hasMore || results.notices().length > 0;
    const onProgress = (done) => replace(exportReport, note(`Exporting record ${done + 1} of ${records.length}…`));
    const failures = await exportRecords(results.topic, records, onProgress);
    const uncommitted = listed.length - records.length;
    replace(
      exportReport,
      note(`Exported ${plural(records.length - failures.length, "record")}.`),
      isPartial &&
        notice(
          "The file contains only the listed records. For all of them, run the equivalent command with --output=json.",
        ),
      uncommitted > 0 &&
        notice(`The file omits ${plural(uncommitted, "record")} of aborted or undecided transactions.`),
      ...failures.map((failure) => notice(failure)),
    );
  };
  const cancel = button("Cancel", () => running.abort());
  const more = button("", () => begin(findPage));
  const save = button("Export", () => attempt(exportReport, exportListed));
  follow.onchange = () => begin(followNew);
  form.onsubmit = (event) => {
    event.preventDefault();
    const wanted = conditions(form);
    setParameters(wanted);
    results = new Results(topic, wanted);
    same.textContent = results.command;
    follow.control.checked = false;
    replace(exportReport);
    begin(findPage);
  };
  // Until the first search, which invalid conditions in the URL prevent.
  progress.hidden = cancel.hidden = more.hidden = save.disabled = follow.control.disabled = true;
  const command = element("details", {}, element("summary", {}, "Equivalent command"), same);
  const tools = element("div", { className: "tools" }, actions(state, progress, cancel), follow, save, command);
  view.append(form, tools, exportReport, notices, list, more);
  form.requestSubmit();
}
