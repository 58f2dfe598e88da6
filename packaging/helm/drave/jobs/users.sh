#!/bin/bash
# users.sh ENTRY...   creates these users and ACLs, and removes the others that it has created.
# An entry is user/NAME or acl/USER/OPERATION/RESOURCE TYPE/PATTERN TYPE/RESOURCE NAME.
#
# Each entry that this script creates has a marker: an ACL of the brokers' super user, on which it has no effect.
# Markers thus last as long as their entries, and only those who may change users and ACLs can change them.
set -euo pipefail
# shellcheck source=/dev/null
. /etc/drave/common.sh

# A broker can restart during a command.
retry() {
  for _ in {1..10}; do
    "$@" && return
    sleep 2
  done
  fail "failed: $*"
}

# Prints all entries of the cluster, including the markers.
entries() {
  local users acls
  users=$(drave user list --output tabs) && acls=$(drave acl list --output tabs) || return
  awk -F '\t' 'NF {print "user/" $1}' <<<"$users"
  awk -F '\t' -v OFS=/ '$2 == "allow" && $7 == "*" && sub(/^User:/, "", $1) && $1 !~ "/" {
    print "acl", $1, $3, $4, $6, $5
  }' <<<"$acls"
}

is_absent() {
  local all
  all=$(entries) && ! grep -qFx -- "$1" <<<"$all"
}

# acl add|delete ENTRY
acl() {
  [[ $2 =~ ^acl/([^/]+)/([^/]+)/([^/]+)/([^/]+)/(.+)$ ]] || fail "not an ACL: $2"
  local field=("${BASH_REMATCH[@]}") resource
  resource=("--${field[3]}=${field[5]}")
  [ "${field[3]}" != cluster ] || resource=(--on-cluster)
  [ "${field[4]}" != prefix ] || resource+=(--prefix)
  drave acl "$1" "User:${field[1]}" --operation "${field[2]}" "${resource[@]}"
}

create() {
  case $1 in
    user/*) drave user set "${1#user/}" <"/etc/drave-users/${1#user/}" ;;
    *) acl add "$1" ;;
  esac
}

remove() {
  case $1 in
    user/*) drave user delete "${1#user/}" ;;
    *) acl delete "$1" ;;
  esac || is_absent "$1" # An attempt whose answer was lost may have removed it.
}

save_context
drave ready --wait 10m
# A mirror copies markers, but the copied entries are not this release's.
cluster=$(retry kafka-cluster.sh cluster-id --command-config /tmp/client.properties \
  --bootstrap-server "$(sed -n 's/^bootstrap.servers=//p' /tmp/client.properties)")
label=helm/${cluster##* }/
owned=acl/drave-node/describe/transactional-id/literal/$label

declare -A existing=() listed=()
found=$(retry entries)
while IFS= read -r entry; do
  [ -z "$entry" ] || existing[$entry]=1
done <<<"$found"

# A marker comes before its entry and goes after it, so that the next run completes an interrupted one.
foreign=()
for entry in "$@"; do
  listed[$entry]=1
  if [ -z "${existing[$entry]:-}" ]; then
    retry create "$owned$entry"
    if ! (retry create "$entry"); then
      # Otherwise the chart would own the entry that someone now creates by hand.
      ! is_absent "$entry" || retry remove "$owned$entry"
      exit 1
    fi
    echo "created $entry"
    continue
  fi
  [[ $entry != user/* ]] || retry create "$entry"
  [ -n "${existing[$owned$entry]:-}" ] || foreign+=("--transactional-id=$label$entry")
done

for mark in "${!existing[@]}"; do
  entry=${mark#"$owned"}
  [[ $mark == "$owned"?* && -z ${listed[$entry]:-} ]] || continue
  if [ -n "${existing[$entry]:-}" ]; then
    retry remove "$entry"
    echo "removed $entry"
  fi
  retry remove "$mark"
done

if ((${#foreign[@]})); then
  echo "Some listed users or ACLs existed already, so removing them from the values will not revoke them."
  echo "To hand them over to the chart, run:"
  echo "  ${BROKER_EXEC:?} drave acl add User:drave-node --operation describe ${foreign[*]@Q}"
fi
