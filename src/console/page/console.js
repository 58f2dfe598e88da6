// The address of a page is the part behind `#`: its name, and that of a topic, group or node.

import { access } from "./access.js";
import { attempt, call } from "./api.js";
import { button, element, field, values } from "./dom.js";
import { group, groups } from "./groups.js";
import { node, nodeList, overview } from "./nodes.js";
import { topic, topics } from "./topics.js";

/** The list and the single page behind each part of the address. */
const PAGES = {
  "": [overview],
  topics: [topics, topic],
  groups: [groups, group],
  nodes: [nodeList, node],
  access: [access],
};

/** Explanations for logins, by the method that the node offers. */
const LOGINS = {
  password: "Log in with your Kafka (SASL) user name and password.",
  key: "Open the link in this node's log, or enter the key at the end of that link. The key changes at every startup.",
  unencrypted:
    "This connection is not encrypted, so passwords are not accepted. Use https:// if the broker has a certificate, or a tunnel: ssh -L 9404:localhost:9404 NODE",
  certificate: "Log in with a Kafka client certificate (mTLS). Use https:// and let the browser present it.",
  unsupported:
    "This broker authenticates clients with tokens. The console only supports passwords and client certificates.",
};

const main = document.querySelector("main");

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return "";
  }
}

/** Shows the page that the address names. */
async function show() {
  const [page, name, section] = location.hash.replace(/^#\/?/, "").split("/").map(decoded);
  const view = element("div");
  main.replaceChildren(view);
  for (const link of document.querySelectorAll("header nav a")) {
    link.ariaCurrent = link.hash === `#/${page}` ? "page" : null;
  }
  const [list, single] = PAGES[page] ?? PAGES[""];
  document.title = [name, "Drave"].filter(Boolean).join(" · ");
  await attempt(view, () => (name && single ? single(view, name, section) : list(view)));
}

function loginForm(method) {
  const secret = { type: "password", required: true };
  const fields = {
    password: [
      field("User", "user", { required: true, autocomplete: "username" }),
      field("Password", "password", { ...secret, autocomplete: "current-password" }),
    ],
    key: [field("Key", "key", secret)],
    certificate: [],
  }[method];
  const form = element("form", { className: "login" }, element("h1", {}, "Log in"), element("p", {}, LOGINS[method]));
  if (fields !== undefined) {
    form.append(...fields, element("button", {}, "Log in"));
  }
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    await attempt(form, async () => {
      await call("session", "POST", method === "certificate" ? { certificate: true } : values(form));
      await start();
    });
  });
  return form;
}

/** Logs in with the key in the address, if there is one. Shows the page or the login. */
async function start() {
  const user = document.querySelector("#user");
  user.replaceChildren();
  main.replaceChildren();
  await attempt(main, async () => {
    const key = location.hash.match(/[#?]key=(\w+)/)?.[1];
    let failure = null;
    if (key !== undefined) {
      // The key must not stay in the history.
      history.replaceState(null, "", location.hash.replace(/[#?]key=\w+/, "") || "#/");
      failure = await call("session", "POST", { key }).then(() => null, (error) => error);
    }
    const session = await call("session");
    if (session.user === null) {
      main.replaceChildren(loginForm(session.login));
      if (failure !== null) {
        throw failure;
      }
      return;
    }
    const end = button("Log out", () => attempt(main, () => call("session", "DELETE").then(start)));
    user.append(session.user.replace("User:", ""), end);
    await show();
  });
}

addEventListener("hashchange", () => {
  main.focus();
  return location.hash.includes("key=") ? start() : show();
});
addEventListener("logged-out", start);
addEventListener("keydown", (event) => {
  const isText = event.target.closest("input, textarea, select");
  if (event.key === "/" && !isText) {
    event.preventDefault();
    document.querySelector("input[type=search]")?.focus();
  }
});
start();
