#!/bin/bash
# Functions for the brokers and for the Jobs. /tmp is in memory.

fail() {
  echo "$1" >&2
  exit 1
}

# Saves a context, so that `drave` commands in this container connect as the brokers do.
save_context() {
  if [ -n "${NODE_PASSWORD+set}" ] && [[ ! $NODE_PASSWORD =~ ^[A-Za-z0-9+/=._-]{16,}$ ]]; then
    fail "the password in auth.existingSecret needs 16 or more letters, digits or +/=._- and no line break: replace it"
  fi
  with_password "$(</etc/drave/client.properties)" >/tmp/client.properties
  local output
  output=$(drave context add cluster --command-config /tmp/client.properties 2>&1) || fail "$output"
}

with_password() {
  printf '%s\n' "${1//@NODE_PASSWORD@/${NODE_PASSWORD:-}}"
}
