// Requests to the node, and the `drave` commands that the pages run.

import { element, notice, replace } from "./dom.js";

/** Milliseconds between two updates of a page. */
const INTERVAL = 5000;
/** Milliseconds after which a page reports a late update. */
const PATIENCE = 6000;

class LoggedOut extends Error {}

let page = new AbortController();

/** Cancels the requests of the current page, which frees their workers on the node. */
export function leavePage() {
  page.abort();
  page = new AbortController();
}

/** Requests something below /api/v1/. The error of the node becomes an exception. */
export async function request(path, body, { method = body ? "POST" : "GET", signal = page.signal } = {}) {
  const headers = { "content-type": "application/json", ...(cluster.id && { "drave-cluster-id": cluster.id }) };
  const sent = { method, headers, body: JSON.stringify(body), signal: AbortSignal.any([signal, page.signal]) };
  const response = await fetch(`../api/v1/${path}`, sent).catch((error) => {
    throw error.name === "AbortError" ? error : new Error("The node is not responding.");
  });
  if (response.status === 401 && path !== "session") {
    throw new LoggedOut("the session has ended");
  }
  if (!response.ok) {
    const { error } = await response.json().catch(() => ({}));
    throw new Error(error ?? `The request failed with HTTP status ${response.status}.`);
  }
  return response;
}

export async function call(path, body, options) {
  return (await request(path, body, options)).json();
}

/** The topics, groups or history of all nodes. `scope` can name `topics` and a `group`. */
export function activity(part, scope = {}) {
  return call("activity", { part, ...scope });
}

/** Functions that tell whether the user may perform an operation on the cluster, or on a resource in `scope`. */
export async function permissions(scope = {}) {
  const all = await call("permissions", scope);
  return {
    ...all,
    cluster: (operation) => all.cluster.includes(operation),
    group: (operation) => all.group.includes(operation),
    topic: (operation, name = scope.topics[0]) =>
      Object.hasOwn(all.topics, name) && all.topics[name].includes(operation),
  };
}

/** Runs a command, and returns its lines and tables. A change that is not confirmed returns its plan. */
export function run(words, options = {}) {
  return call("command", { words, ...options });
}

/** The words of a command. Names come last, so that a name that begins with - is no option. */
export function command(verbs, options, ...names) {
  const marks = names.some((name) => name.startsWith("-")) ? ["--"] : [];
  return [...verbs, ...options, ...marks, ...names];
}

function quoted(word) {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** The `id` of the cluster and the `bootstrap` address of this node, after the login. */
export const cluster = {};

export function clusterName() {
  return `${cluster.bootstrap ?? "cluster"} (${cluster.id})`;
}

/** The command for this cluster, as a shell understands it. */
export function commandText(words, lines = "") {
  const names = words.includes("--") ? words.indexOf("--") : words.length;
  // --bootstrap would bypass the credentials of the user's context.
  const [comment, target] = cluster.isPlaintext
    ? ["", [`--bootstrap=${cluster.bootstrap}`]]
    : [`# in the context for ${cluster.bootstrap ?? cluster.id}\n`, []];
  const text = comment + ["drave", ...words.toSpliced(names, 0, ...target)].map(quoted).join(" ");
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
    if (error.name !== "AbortError") {
      alert = [element("p", { role: "alert" }, error.message)];
    }
  }
  part.querySelector(":scope > [role=alert]")?.remove();
  part.prepend(...alert);
}

export function pause(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/**
 * Calls `update` now, after each change, and periodically while `part` is shown. It may return sentences about missing
 * data, which appear at the top of the part. Selected text stays selected.
 */
export async function keepCurrent(part, update, interval = INTERVAL) {
  const notices = element("div");
  part.prepend(notices);
  const show = (texts) => {
    replace(notices);
    // Several parts of a page can lack the same data.
    const shown = [...document.querySelectorAll(".notice")].map(({ textContent }) => textContent);
    replace(notices, ...[...new Set(texts)].filter((text) => !shown.includes(text)).map((text) => notice(text)));
  };
  const refresh = async () => {
    const late = setTimeout(
      () => show(["Waiting for the node. The figures on this page may be out of date."]),
      PATIENCE,
    );
    await attempt(part, async () => show(await update()));
    clearTimeout(late);
  };
  const isIdle = () => !document.hidden && (getSelection().isCollapsed || !getSelection().containsNode(part, true));
  addEventListener("changed", refresh, { signal: page.signal });
  await refresh();
  for (await pause(interval); part.isConnected; await pause(interval)) {
    if (isIdle()) {
      await refresh();
    }
  }
}
