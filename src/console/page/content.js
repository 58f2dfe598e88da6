// Shows keys, values and headers, which may be any bytes.

import { attempt } from "./api.js";
import { actions, button, element, note, notice } from "./dom.js";

/** Characters of a key or value in the table. */
const PREVIEW = 200;
/** JSON with more levels is not indented. */
const MAX_DEPTH = 100;

const TOKEN = /\s*("(?:[^"\\]|\\.)*"|[{}[\],:]|[\w.+-]+)\s*/sy;
const SIGNS = new Set("{}[],:");

/** Shows JSON's escapes of visible characters outside ASCII as these characters. */
function unescaped(text) {
  return text.replace(/\\\\|(?:\\u[\da-fA-F]{4})+/g, (escapes) => {
    const plain = escapes.replace(/\\u(....)/g, (_, digits) => String.fromCharCode(Number.parseInt(digits, 16)));
    return /[\p{ASCII}\p{C}]/u.test(plain) ? escapes : plain;
  });
}

/**
 * Indents JSON without parsing it, because a parser would round large numbers. Returns null if the text is no object or
 * list.
 */
function indent(text) {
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
    lines += token === ":" ? ": " : unescaped(token);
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
export function preview(content) {
  if (content === null) {
    return absent();
  }
  const digits = () => [...bytesOf(content).subarray(0, 32)].map((byte) => byte.toString(16).padStart(2, "0"));
  const text = content.avro ?? (isReadable(content) ? content.text : digits().join(" "));
  const start = text.length > PREVIEW ? `${text.slice(0, PREVIEW)}…` : text;
  return element("span", { className: "content" }, /^\s*[{[]/.test(start) ? unescaped(start) : start);
}

/** Stores a file on the machine of the browser. */
export function save(name, content) {
  const url = URL.createObjectURL(new Blob([content]));
  element("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}

/** A key or value, with buttons for its forms. `load` returns all of its bytes. */
export function contentView(title, content, load) {
  const section = element("section", {}, actions(element("h3", {}, title)));
  if (content === null) {
    section.append(absent());
    return section;
  }
  const json = content.hex === null ? indent(content.text) : null;
  const forms = [
    ["Decoded", content.avro === null ? null : (indent(content.avro) ?? content.avro)],
    ["JSON", json],
    ["Text", content.text],
    ["Hex", undefined],
  ].filter(([, text]) => text !== null);
  const text = element("pre", { tabIndex: 0 });
  const buttons = forms.map(([name], at) => button(name, () => choose(at)));
  const choose = (chosen) => {
    text.textContent = forms[chosen][1] ?? dump(bytesOf(content));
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
  section.firstChild.append(...buttons, copy, download);
  section.append(content.undecoded ? notice(`Not decoded: ${content.undecoded}.`) : "");
  section.append(content.origin ? note(content.origin) : "", text);
  return section;
}

export function headerView(content) {
  return content === null ? absent() : element("pre", {}, isReadable(content) ? content.text : dump(bytesOf(content)));
}

/** Whether the page has every byte of the record. */
export function isWhole({ key, value, headers, headerCount }) {
  const parts = [key, value, ...headers.flatMap(({ name, value }) => [name, value])];
  return headers.length === headerCount && parts.every((part) => part === null || bytesOf(part).length === part.bytes);
}
