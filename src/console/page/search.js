// The search for records of a topic, and the records that arrive meanwhile.

import { attempt, call, command, commandText } from "./api.js";
import { button, choice, element, field, values } from "./dom.js";
import { exportRecords, recordTable } from "./records.js";

/** Milliseconds between two looks for new records. */
const INTERVAL = 2000;

const STARTS = {
  newest: "Newest first",
  before: "Newest before a timestamp",
  below: "Newest up to an offset",
  time: "From a timestamp",
  offset: "From an offset",
};

/** The options of `drave consume` for the conditions in the form. */
function filterOptions({ text, key, header, path }) {
  const expression = text.match(/^\/(.+)\/$/)?.[1];
  const literal = () => `(?i)${text.replace(/[\\.+*?()|[\]{}^$#&~-]/g, "\\$&")}`;
  return [
    text === "" ? [] : [`--grep=${expression ?? literal()}`],
    key === "" ? [] : [`--key=${key}`],
    header === "" ? [] : [`--header=${header}`],
    path === "" ? [] : [`--field=${path}`],
  ].flat();
}

/** The start of the search as the node expects it, and as options of `drave consume`. */
function startOf({ start, time, offset, partition }) {
  const ms = time ? new Date(time).getTime() : Date.now();
  const at = offset || "0";
  return {
    newest: ["newest", ["--from=-50", "--exit"]],
    before: [{ before: ms }, ["--from=start", `--until=@${ms}`]],
    below: [{ below: { [partition]: String(BigInt(at) + 1n) } }, ["--from=start", `--until=${BigInt(at) + 1n}`]],
    time: [{ time: ms }, [`--from=@${ms}`, "--count=50"]],
    offset: [{ offset: at }, [`--from=${at}`, "--count=50"]],
  }[start];
}

function searchForm() {
  const moment = field("Time", "time", { type: "datetime-local", step: 1 });
  const offset = field("Offset", "offset", { inputMode: "numeric", pattern: "[0-9]{1,18}" });
  const form = element(
    "form",
    { className: "search" },
    field("Contains text or /regex/", "text", { type: "search" }),
    choice("Order", "start", STARTS),
    moment,
    offset,
    field("Partition", "partition", { type: "number", min: 0 }),
    field("Key", "key"),
    field("Header", "header", { placeholder: "name=value", pattern: ".+=.*" }),
    field("JSON field", "path", { placeholder: "customer.id=17", pattern: ".+=.*" }),
    element("button", {}, "Search"),
  );
  const offer = (label, isOffered) => {
    label.hidden = !isOffered;
    label.querySelector("input").disabled = !isOffered;
  };
  const update = () => {
    const { start } = values(form);
    offer(moment, ["before", "time"].includes(start));
    offer(offset, ["below", "offset"].includes(start));
    // Offsets of different partitions have nothing in common.
    form.elements.partition.required = start === "below";
  };
  form.addEventListener("change", update);
  update();
  return form;
}

/** The records of a topic, with the search for them. */
export function recordSearch(view, topic) {
  const form = searchForm();
  const follow = element("input", { type: "checkbox" });
  const state = element("p", { role: "status" });
  const same = element("pre", { tabIndex: 0 });
  const list = element("div");
  let shown = recordTable(topic);
  /** The last request, and the offsets from which on there are newer records. */
  let last = {};
  let newer = {};

  const show = (page) => {
    shown.append(page.records);
    const failures = page.unread.map(({ partition, reason }) =>
      element("p", { className: "failure" }, `Partition ${partition} could not be read: ${reason}`),
    );
    state.textContent = `${shown.records.size} found${page.hasMore ? ", possibly more" : ""}`;
    if (page.notJson > 0) {
      state.textContent += `; skipped ${page.notJson} records that are not JSON`;
    }
    list.replaceChildren(...failures, shown.frame);
    if (page.hasMore) {
      const isForward = ["time", "offset", "from"].some((start) => last.start[start] !== undefined);
      const next = isForward ? { from: page.newer } : { below: page.older };
      const more = button(isForward ? "Newer records" : "Older records", () => {
        more.disabled = true;
        return attempt(view, () => load({ ...last, start: next }));
      });
      list.append(more);
    }
  };
  const load = async (query) => {
    last = query;
    const page = await call("records", "POST", query);
    // Another search may have begun.
    if (last === query) {
      show(page);
    }
    return page;
  };
  const search = () =>
    attempt(view, async () => {
      const wanted = values(form);
      const [start, options] = startOf(wanted);
      const filter = filterOptions(wanted);
      const partition = wanted.partition === "" ? null : Number(wanted.partition);
      const place = partition === null ? [] : [`--partition=${partition}`];
      same.textContent = commandText(command(["consume"], [...options, ...place, ...filter], topic));
      shown = recordTable(topic);
      follow.disabled = wanted.start !== "newest";
      newer = (await load({ topic, filter, partition, start })).newer;
    });
  const followNew = async () => {
    const { filter, partition } = last;
    const read = (start) => call("records", "POST", { topic, filter, partition, start });
    const page = await read({ from: newer });
    if (page.hasMore) {
      // They come faster than anyone can read.
      const newest = await read("newest");
      newer = newest.newer;
      shown.prepend(newest.records.reverse());
    } else {
      newer = page.newer;
      shown.prepend(page.records);
    }
    state.textContent = `${shown.records.size} shown, newest first`;
  };

  form.addEventListener("submit", (event) => {
    event.preventDefault();
    follow.checked = false;
    search();
  });
  follow.addEventListener("change", async () => {
    while (follow.checked && view.isConnected) {
      if (!document.hidden) {
        await attempt(view, followNew);
      }
      await new Promise((resolve) => setTimeout(resolve, INTERVAL));
    }
  });
  const save = button("Export", () => attempt(view, () => exportRecords(topic, [...shown.records.values()])));
  const tools = element(
    "div",
    { className: "tools" },
    element("label", {}, follow, " Follow new records"),
    save,
    element("details", {}, element("summary", {}, "Equivalent command"), same),
  );
  view.append(form, tools, state, list);
  return search();
}
