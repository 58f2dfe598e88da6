// Requests to the node, and the `drave` commands that the pages run.

import { button, element, resultTable } from "./dom.js";

export class LoggedOut extends Error {}

/** Requests something below /api/v1/. The error of the node becomes an exception. */
export async function request(path, method = "GET", body = undefined) {
  const headers = { "content-type": "application/json" };
  const sent = { method, headers, body: body === undefined ? undefined : JSON.stringify(body) };
  const response = await fetch(`../api/v1/${path}`, sent).catch(() => {
    throw new Error("The node is not responding.");
  });
  if (response.status === 401 && path !== "session") {
    throw new LoggedOut();
  }
  if (!response.ok) {
    throw new Error((await response.json()).error);
  }
  return response;
}

export async function call(path, method, body) {
  return (await request(path, method, body)).json();
}

/** Runs a command, and returns its lines and tables. A change that is not confirmed returns its plan. */
export function run(words, options = {}) {
  return call("command", "POST", { words, ...options });
}

/** The words of a command. Names come last, so that a name that begins with - is no option. */
export function command(verbs, options, ...names) {
  const marks = names.some((name) => name.startsWith("-")) ? ["--"] : [];
  return [...verbs, ...options, ...marks, ...names];
}

function quoted(word) {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** The command as a shell understands it. */
export function commandText(words, lines = "") {
  const text = ["drave", ...words].map(quoted).join(" ");
  if (lines === "") {
    return text;
  }
  let end = "END";
  while (lines.split("\n").includes(end)) {
    end += "_";
  }
  return `${text} <<'${end}'\n${lines}\n${end}`;
}

/** Fills a part of the page. Shows an error above it, instead of the last one. */
export async function attempt(part, work) {
  let alert = [];
  try {
    await work();
  } catch (error) {
    if (error instanceof LoggedOut) {
      dispatchEvent(new Event("logged-out"));
      return;
    }
    alert = [element("p", { role: "alert" }, error.message)];
  }
  part.querySelector(":scope > [role=alert]")?.remove();
  part.prepend(...alert);
}

function shown({ lines, tables }) {
  const texts = lines.map((line) => element("p", {}, line));
  return [...tables.flatMap((table) => [...heading(table), resultTable("", table)]), ...texts];
}

/** The lines above a table. */
export function heading(table) {
  return table.heading.map((line) => element("p", {}, line));
}

/**
 * Shows what a change would do, and the command for the same, with a button that performs it. `input` is a secret, and
 * `records` are lines for standard input. Calls `done` after the change.
 */
export async function change(part, title, words, { input = "", records = "", done = () => {} } = {}) {
  const options = { input: input || records };
  const plan = await run(words, options);
  const text = element("pre", { tabIndex: 0 }, commandText(words, records));
  const section = element("section", { className: "plan", ariaLabel: title }, ...shown(plan), text);
  part.querySelector(":scope > .plan")?.remove();
  part.append(section);
  if (!plan.isPlan) {
    return;
  }
  const confirm = button(title, () => {
    confirm.disabled = true;
    return attempt(section, async () => {
      try {
        const outcome = await run(words, { ...options, isConfirmed: true });
        const report = [element("p", { role: "status" }, "✓ Done"), ...shown(outcome)];
        section.replaceChildren(...report, text);
        await done();
      } finally {
        confirm.disabled = false;
      }
    });
  });
  section.append(confirm, " ", button("Cancel", () => section.remove()));
  confirm.focus();
}
