// The address of a page is the part behind `#`: its name, and that of a topic, group or node.

import { access } from "./access.js";
import { attempt, call, cluster, clusterName, leavePage, permissions } from "./api.js";
import { backups } from "./backups.js";
import { balancing } from "./balancing.js";
import { button, element, field, notice, values } from "./dom.js";
import { group } from "./group.js";
import { groups } from "./groups.js";
import { mirror, mirrorList } from "./mirrors.js";
import { node, nodeList } from "./nodes.js";
import { overview } from "./overview.js";
import { queues } from "./queues.js";
import { subject, subjectList } from "./schemas.js";
import { topic } from "./topic.js";
import { topics } from "./topics.js";

/** The list and the single page behind each part of the address. */
const PAGES = {
  "": [overview],
  topics: [topics, topic],
  groups: [groups, group],
  queues: [queues],
  subjects: [subjectList, subject],
  nodes: [nodeList, node],
  balancing: [balancing],
  mirrors: [mirrorList, mirror],
  backups: [backups],
  access: [access],
};

/** Explanations for logins, by the method that the node offers. */
const LOGINS = {
  password: "Log in with your Kafka (SASL) user name and password.",
  key: "Open the link in this node's log, or enter the key at the end of that link. The key changes at every startup.",
  unencrypted:
    "This connection is not encrypted, so logins are not accepted. Use https:// if the broker or your proxy has a certificate, or a tunnel: ssh -L 9404:localhost:9404 NODE. For a container whose port is published only on localhost, set drave.console.plaintext.passwords.enable=true.",
  certificate: "Log in with a Kafka client certificate (mTLS). Use https:// and let the browser present it.",
  unsupported:
    "This broker authenticates clients with tokens or Kerberos. The console cannot use Kerberos. For single sign-on with your identity provider, set drave.console.oauth.client.id.",
};

/** The key under which the tab keeps its page while the browser is at the identity provider. */
const RETURN_PAGE = "drave-page";

const LOGIN_KEY = /[#?]key=(\w+)/;

const navigation = document.querySelector("header nav");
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
  const [page, name, section] = location.hash
    .replace(/^#\/?|\?.*/g, "")
    .split("/")
    .map(decoded);
  leavePage();
  const view = element("div");
  main.replaceChildren(view);
  for (const link of navigation.children) {
    link.ariaCurrent = link.hash === `#/${page}` ? "page" : null;
  }
  const [list, single] = PAGES[Object.hasOwn(PAGES, page) ? page : ""];
  document.title = [name || navigation.querySelector("[aria-current]")?.textContent, cluster.bootstrap, "Drave"]
    .filter(Boolean)
    .join(" · ");
  await attempt(view, () => (name && single ? single(view, name, section) : list(view)));
}

async function signInAtProvider() {
  const { url } = await call("session/provider", {});
  sessionStorage.setItem(RETURN_PAGE, location.hash);
  location.assign(url);
}

function loginForm({ login: method, hasProvider }) {
  const secret = { type: "password", required: true };
  const fields = {
    password: [
      field("User", "user", { required: true, autocomplete: "username" }),
      field("Password", "password", { ...secret, autocomplete: "current-password" }),
    ],
    key: [field("Key", "key", secret)],
    certificate: [],
  }[method];
  const form = element("form", { className: "login" }, element("h1", {}, "Log in"));
  if (hasProvider) {
    form.append(button("Log in with single sign-on", () => attempt(form, signInAtProvider), "primary"));
  }
  if (fields !== undefined || !hasProvider) {
    form.append(element("p", {}, LOGINS[method]));
  }
  if (fields !== undefined) {
    form.append(...fields, element("button", { className: hasProvider ? "" : "primary" }, "Log in"));
  }
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    await attempt(form, async () => {
      await call("session", method === "certificate" ? { certificate: true } : values(form));
      await start();
    });
  });
  return form;
}

/** Logs in with the key in the address, if there is one. Shows the page or the login. */
async function start() {
  const user = document.querySelector("#user");
  leavePage();
  navigation.hidden = true;
  user.replaceChildren();
  main.replaceChildren();
  await attempt(main, async () => {
    const key = location.hash.match(LOGIN_KEY)?.[1];
    let failure = null;
    if (key !== undefined) {
      // The key must not stay in the history.
      history.replaceState(null, "", location.hash.replace(LOGIN_KEY, "") || "#/");
      failure = await call("session", { key }).then(
        () => null,
        (error) => error,
      );
    }
    const returnPage = sessionStorage.getItem(RETURN_PAGE);
    sessionStorage.removeItem(RETURN_PAGE);
    if (returnPage) {
      history.replaceState(null, "", returnPage);
    }
    const session = await call("session");
    failure ??= session.failure === undefined ? null : new Error(session.failure);
    if (session.user === null) {
      main.replaceChildren(loginForm(session));
      if (failure !== null) {
        throw failure;
      }
      return;
    }
    if (cluster.id && cluster.id !== session.cluster?.id) {
      // The same page of another cluster would invite the same change.
      history.replaceState(null, "", "#/");
    }
    Object.assign(cluster, { id: null, bootstrap: null }, session.cluster);
    const title = "The address of this node, and the cluster id";
    const name = element("span", { className: "cluster", title }, clusterName());
    const end = button("Log out", () =>
      attempt(main, () => call("session", undefined, { method: "DELETE" }).then(start)),
    );
    const may = await permissions();
    user.append(name, session.login === "key" ? "" : session.user.replace("User:", ""), end);
    navigation.querySelector("[href='#/access']").hidden = !may.cluster("Describe") && !may.cluster("DescribeConfigs");
    navigation.querySelector("[href='#/balancing']").hidden = !may.cluster("Describe");
    navigation.querySelector("[href='#/backups']").hidden = !may.cluster("Alter");
    navigation.hidden = false;
    await show();
  });
}

addEventListener("hashchange", () => {
  main.focus({ preventScroll: true });
  return navigation.hidden || LOGIN_KEY.test(location.hash) ? start() : show();
});
addEventListener("logged-out", async () => {
  await start();
  main
    .querySelector(":scope:not(:has([role=alert])) .login h1")
    ?.after(notice("Your session has ended: it expired, your credentials changed, or the node restarted."));
});
addEventListener("keydown", (event) => {
  const isText = event.target.closest("input, textarea, select");
  // A held key must not press the next button that receives the focus.
  if (event.repeat && event.key === "Enter" && !event.target.closest("textarea")) {
    event.preventDefault();
  }
  if (event.key === "/" && !isText) {
    event.preventDefault();
    document.querySelector("input[type=search]")?.focus();
  }
});
start();
