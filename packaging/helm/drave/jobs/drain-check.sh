#!/bin/bash
# drain-check.sh REPLICAS   fails if a broker whose id is REPLICAS or higher hosts replicas.
# It runs before the upgrade, so /etc/drave belongs to the installed version of the chart.
set -euo pipefail
# shellcheck source=/dev/null
. /etc/drave/common.sh
replicas=${1:?}

save_context
nodes=$(drave ready --wait 1m >&2 && drave node list --output tabs) ||
  fail "cannot tell whether the brokers are drained: repair the cluster, or skip this check with --no-hooks"
hosting=$(awk -F '\t' -v first="$replicas" '$1 >= first && $4 > 0 {print "broker " $1 " still hosts replicas: " $4}' \
  <<<"$nodes")
[ -n "$hosting" ] || exit 0

# The command names the empty brokers too, so that they receive none of the replicas.
mapfile -t leaving < <(awk -v first="$replicas" '$1 >= first {print $1}' <<<"$nodes")
drain="node drain ${leaving[0]}"
((${#leaving[@]} == 1)) || drain="partition balance$(printf ' --without %s' "${leaving[@]}")"
fail "$hosting
To scale down to $replicas brokers, run this command and upgrade again:
  ${BROKER_EXEC:?} drave $drain --yes"
