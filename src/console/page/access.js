// ACLs, users and quotas.

import { command, permissions } from "./api.js";
import { changeButton, changeForm, given, wordsOf } from "./changes.js";
import { actions, choice, field, note, pageHead, section } from "./dom.js";
import { commandTable } from "./table.js";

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
  return { title: "ACLs", noun: "acl", form: changeForm("Add an ACL", fields, add), remove };
}

function users() {
  const remove = ({ user }) => command(["user", "delete"], [], user);
  const fields = [
    field("Name", "name", { required: true }),
    field("Password", "password", { type: "password", required: true, autocomplete: "new-password" }),
    note("This sets a SCRAM password. A PLAIN password of the same user, in sasl.jaas.config, remains valid."),
  ];
  const set = ({ name, password }) => ({ words: command(["user", "set"], [], name), input: password });
  return { title: "SCRAM users", noun: "user", form: changeForm("Add a user, or set a password", fields, set), remove };
}

/** The options that name the owner of a quota. */
function owner({ user, client, ip }) {
  return given({ user, client, ip });
}

function quotas() {
  const remove = (row) => command(["quota", "set"], [...owner(row), `--reset=${row.quota}`]);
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
  return { title: "Quotas", noun: "quota", form: changeForm("Set a quota", fields, set), remove };
}

export async function access(view) {
  const may = await permissions();
  view.append(pageHead("Access"));
  if (!may.hasAuthorizer) {
    view.append(note("Every user has all permissions. To use ACLs, set authorizer.class.name on all nodes."));
  }
  const parts = [
    may.cluster("Describe") && may.hasAuthorizer && [acls(), may.cluster("Alter")],
    may.cluster("Describe") && [users(), may.cluster("Alter")],
    may.cluster("DescribeConfigs") && [quotas(), may.cluster("AlterConfigs")],
  ].filter(Boolean);
  if (parts.length === 0) {
    view.append(note("Viewing users and ACLs requires the Describe permission on the cluster."));
  }
  for (const [{ title, noun, form, remove }, mayChange] of parts) {
    const buttons = mayChange && ((row) => [changeButton("Delete", remove(row), { isDangerous: true })]);
    const empty = mayChange ? `None yet. Choose “${form.textContent}” to create one.` : "None.";
    view.append(section(title, mayChange && actions(form), commandTable([noun, "list"], { buttons, empty })));
  }
}
