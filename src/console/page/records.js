// Shows records, whose keys and values may be any bytes.

import { attempt, change, request } from "./api.js";
import { button, element, table, time } from "./dom.js";

/** Characters of a key or value in the table. */
const PREVIEW = 200;
/** JSON with more levels is not indented. */
const MAX_DEPTH = 100;

const TOKEN = /\s*("(?:[^"\\]|\\.)*"|[{}[\],:]|[\w.+-]+)\s*/sy;
const SIGNS = new Set("{}[],:");

/**
 * Indents JSON without parsing it, because a parser would round large numbers. Returns null if the text is no object or
 * list.
 */
export function indent(text) {
  let lines = "";
  let depth = 0;
  let last = "";
  TOKEN.lastIndex = 0;
  while (TOKEN.lastIndex < text.length) {
    const token = TOKEN.exec(text)?.[1];
    const follows = (signs) => last !== "" && signs.includes(last);
    const isEnd = token === "}" || token === "]";
    if (token === undefined || (!SIGNS.has(token) && !follows("{[,:")) || (isEnd && follows(",:"))) {
      return null;
    }
    const isStart = token === "{" || token === "[";
    depth -= isEnd ? 1 : 0;
    if (depth < 0 || depth > MAX_DEPTH || (last === "" && !isStart)) {
      return null;
    }
    if (isEnd ? !follows("{[") : follows("{[,")) {
      lines += `\n${"  ".repeat(depth)}`;
    }
    lines += token === ":" ? ": " : token;
    depth += isStart ? 1 : 0;
    last = token;
  }
  return depth === 0 && last !== "" ? lines : null;
}

function bytesOf(content) {
  if (content.hex === null) {
    return new TextEncoder().encode(content.text);
  }
  return Uint8Array.from(content.hex.match(/../g) ?? [], (digits) => Number.parseInt(digits, 16));
}

/** Lines of 16 bytes, in digits and in letters. */
function dump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const line = [...bytes.subarray(at, at + 16)];
    const digits = line.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = line.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "."));
    lines.push(`${at.toString(16).padStart(8, "0")}  ${digits.padEnd(47)}  ${letters.join("")}`);
  }
  return lines.join("\n");
}

/** Whether people can read the content. Numbers in binary form are often valid UTF-8 too. */
function isReadable(content) {
  return content.hex === null && !/[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/.test(content.text);
}

function absent() {
  return element("span", { className: "absent" }, "null");
}

/** The beginning of a key or value, in one line. */
function preview(content) {
  if (content === null) {
    return absent();
  }
  const digits = () => [...bytesOf(content).subarray(0, 32)].map((byte) => byte.toString(16).padStart(2, "0"));
  const text = content.avro ?? (isReadable(content) ? content.text : digits().join(" "));
  return element("span", { className: "content" }, text.slice(0, PREVIEW));
}

/** Stores a file on the machine of the browser. */
function save(name, content) {
  const url = URL.createObjectURL(new Blob([content]));
  element("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}

/** A whole key or value, with buttons for its forms. `load` returns all of its bytes. */
function whole(title, content, load) {
  const section = element("section", {}, element("h3", {}, title));
  if (content === null) {
    section.append(absent());
    return section;
  }
  const bytes = bytesOf(content);
  const json = content.hex === null ? indent(content.text) : null;
  const forms = [
    ["Avro", content.avro === null ? null : (indent(content.avro) ?? content.avro)],
    ["JSON", json],
    ["Text", content.text],
    ["Hex", dump(bytes)],
  ].filter(([, text]) => text !== null);
  const text = element("pre", { tabIndex: 0 });
  const buttons = forms.map(([name], at) => button(name, () => choose(at)));
  const choose = (chosen) => {
    text.textContent = forms[chosen][1];
    buttons.forEach((form, at) => {
      form.ariaPressed = String(at === chosen);
    });
  };
  choose(content.avro !== null || json !== null || isReadable(content) ? 0 : forms.length - 1);
  const copy = button("Copy", async () => {
    // Browsers allow it only on localhost and with TLS.
    await navigator.clipboard?.writeText(text.textContent);
    getSelection().selectAllChildren(text);
  });
  const download = button("Save", () => attempt(section, async () => save(title.toLowerCase(), await load())));
  section.append(element("div", { className: "forms" }, ...buttons, copy, download), text);
  if (bytes.length < content.bytes) {
    section.append(element("p", {}, `Showing the first ${bytes.length} of ${content.bytes} bytes.`));
  }
  return section;
}

function details(topic, record) {
  const { partition, offset } = record;
  const load = (isKey) => async () =>
    (await request("content", "POST", { topic, partition, offset, isKey })).arrayBuffer();
  const shown = [whole("Value", record.value, load(false)), whole("Key", record.key, load(true))];
  if (record.headers.length > 0) {
    const { frame, add } = table("Headers", "Name", "Value");
    record.headers.forEach(({ name, value }) => add(preview(name), preview(value)));
    shown.push(frame);
  }
  const again = element("div");
  const words = ["produce", `--again=${topic}:${partition}:${offset}`, topic];
  again.append(button("Send again", () => attempt(again, () => change(again, "Send the copy", words))));
  return [...shown, again];
}

/** A table of records. Each one opens in place. New ones come last, or first. */
export function recordTable(topic) {
  const { frame, add, body } = table("Records", "Timestamp", "#Partition", "#Offset", "Key", "Value");
  const records = new Map();
  const addRecord = (record, isFirst) => {
    const { partition, offset } = record;
    const place = `${partition}:${offset}`;
    if (records.has(place)) {
      return;
    }
    records.set(place, record);
    const label = `Partition ${partition}, offset ${offset}`;
    const open = element("button", { type: "button", ariaExpanded: "false", ariaLabel: label }, offset);
    const row = add(time(record.timestamp), String(partition), open, preview(record.key), preview(record.value));
    row.dataset.place = place;
    const cell = element("td", { colSpan: 5 });
    const opened = element("tr", { className: "opened", hidden: true }, cell);
    if (isFirst) {
      body.prepend(row);
    }
    row.after(opened);
    open.addEventListener("click", () => {
      opened.hidden = !opened.hidden;
      open.ariaExpanded = String(!opened.hidden);
      cell.replaceChildren(...(opened.hidden ? [] : details(topic, record)));
    });
  };
  /** Forgets the last rows, so that a followed topic does not fill the memory of the browser. */
  const limit = (most) => {
    while (records.size > most) {
      body.lastChild.remove();
      records.delete(body.lastChild.dataset.place);
      body.lastChild.remove();
    }
  };
  return {
    frame,
    records,
    append: (added) => added.forEach((record) => addRecord(record, false)),
    prepend: (added) => {
      added.forEach((record) => addRecord(record, true));
      limit(500);
    },
  };
}

const isWhole = (content) => content === null || bytesOf(content).length === content.bytes;

/** A key or value for a file, whole even if the page has only its beginning. */
async function complete(topic, { partition, offset }, content, isKey) {
  if (isWhole(content)) {
    return content;
  }
  const response = await request("content", "POST", { topic, partition, offset, isKey });
  const bytes = new Uint8Array(await response.arrayBuffer());
  if (content.hex === null) {
    return { text: new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes), hex: null };
  }
  return { text: null, hex: [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("") };
}

/** The record as `drave consume -o json` prints it. Numbers keep all digits. */
async function exported(topic, record) {
  const { partition, offset, timestamp, headers } = record;
  if (!headers.every(({ name, value }) => isWhole(name) && isWhole(value))) {
    throw new Error(`The headers of ${topic}:${partition}:${offset} are too large: use drave consume -o json.`);
  }
  const text = (content) => {
    if (content === null) {
      return "null";
    }
    return JSON.stringify(content.hex === null ? content.text : { hex: content.hex });
  };
  const key = text(await complete(topic, record, record.key, true));
  const value = text(await complete(topic, record, record.value, false));
  const named = headers.map((header) => `{"key":${text(header.name)},"value":${text(header.value)}}`);
  const place = `"topic":${JSON.stringify(topic)},"partition":${partition},"offset":${offset}`;
  return `{${place},"timestamp":${timestamp},"key":${key},"value":${value},"headers":[${named.join(",")}]}\n`;
}

/** Stores records in a file, with one JSON object in each line. */
export async function exportRecords(topic, records) {
  const lines = [];
  for (const record of records) {
    lines.push(await exported(topic, record));
  }
  save(`${topic}.jsonl`, lines.join(""));
}
