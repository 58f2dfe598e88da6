// ACLs, users and quotas.

import { attempt, command, run } from "./api.js";
import { choice, element, field, resultTable } from "./dom.js";
import { changeButton, changeForm, refreshed, wordsOf } from "./lists.js";

/** The resources of ACLs as `drave acl` lists them, with their options. */
const RESOURCES = {
  topic: "--topic",
  group: "--group",
  "transactional-id": "--transactional-id",
  user: "--user-principal",
  "delegation-token": "--delegation-token",
};

/** The options that select exactly this ACL. */
function aclOptions({ operation, on, name, pattern, host, permission }) {
  const resource = on === "cluster" ? ["--on-cluster"] : [`${RESOURCES[on]}=${name}`];
  return [
    `--operation=${operation}`,
    ...resource,
    ...(pattern === "prefix" ? ["--prefix"] : []),
    ...(permission === "deny" ? ["--deny"] : []),
    ...(host === "*" ? [] : [`--host=${host}`]),
  ];
}

function acls() {
  const remove = (row) => command(["acl", "delete"], aclOptions(row), row.user);
  const actions = (row) => [changeButton("Delete", remove(row), list.fill)];
  const build = ({ tables }) => [resultTable("ACLs", tables[0], {}, actions)];
  const list = refreshed(() => run(["acl", "list"]), build);
  const fields = [
    field("User", "user", { required: true, placeholder: "User:alice" }),
    choice("Permission", "permission", { allow: "allow", deny: "deny" }),
    field("Operations", "operation", { required: true, placeholder: "read, write, describe" }),
    choice("Resource type", "on", {
      topic: "topic",
      group: "group",
      "transactional-id": "transactional id",
      cluster: "cluster",
    }),
    field("Name, or * for all", "name"),
    choice("Pattern type", "pattern", { literal: "literal", prefix: "prefixed" }),
    field("Host", "host", { placeholder: "any" }),
  ];
  const add = ({ user, operation, host, ...acl }) => {
    const options = aclOptions({ ...acl, operation: wordsOf(operation).join(","), host: host || "*" });
    return command(["acl", "add"], options, user);
  };
  return [changeForm("Add an ACL", fields, add, list.fill), list];
}

function users() {
  const actions = ({ user }) => [changeButton("Delete", command(["user", "delete"], [], user), list.fill)];
  const build = ({ tables }) => [resultTable("SCRAM users", tables[0], {}, actions)];
  const list = refreshed(() => run(["user", "list"]), build);
  const fields = [
    field("Name", "name", { required: true }),
    field("Password", "password", { type: "password", required: true, autocomplete: "new-password" }),
  ];
  const set = ({ name, password }) => ({ words: command(["user", "set"], [], name), input: password });
  return [changeForm("Add a user, or set a password", fields, set, list.fill), list];
}

/** The options that name the owner of a quota. */
function owner({ user, client, ip }) {
  return Object.entries({ user, client, ip }).flatMap(([kind, name]) => (name ? [`--${kind}=${name}`] : []));
}

function quotas() {
  const remove = (row) => command(["quota", "set"], [...owner(row), `--reset=${row.quota}`]);
  const actions = (row) => [changeButton("Remove", remove(row), list.fill)];
  const build = ({ tables }) => [resultTable("Quotas", tables[0], {}, actions)];
  const list = refreshed(() => run(["quota", "list"]), build);
  const kinds = {
    producer_byte_rate: "bytes produced per second",
    consumer_byte_rate: "bytes consumed per second",
    request_percentage: "request time, as a percentage of one thread",
    controller_mutation_rate: "partitions created or deleted per second",
    connection_creation_rate: "new connections per second from an IP address",
  };
  const fields = [
    field("User, or * for the default", "user"),
    field("Client id, or *", "client"),
    field("IP address, or *", "ip"),
    choice("Quota", "quota", kinds),
    field("Limit", "limit", { required: true, placeholder: "10MB" }),
  ];
  const set = ({ quota, limit, ...names }) => command(["quota", "set"], owner(names), `${quota}=${limit}`);
  return [changeForm("Set a quota", fields, set, list.fill), list];
}

/** Each part can be forbidden to the user. */
export async function access(view) {
  view.append(element("h1", {}, "Access"));
  for (const [form, list] of [acls(), users(), quotas()]) {
    const part = element("section", {}, form, list.part);
    view.append(part);
    await attempt(part, list.fill);
  }
}
