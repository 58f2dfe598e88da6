#!/bin/bash
# min-insync-check.sh MINIMUM   fails unless the cluster's min.insync.replicas is MINIMUM.
# The cluster takes that setting from the brokers' files only when it forms, so a restart would not change it.
# It runs before the upgrade, so /etc/drave belongs to the installed version of the chart.
set -euo pipefail
# shellcheck source=/dev/null
. /etc/drave/common.sh
minimum=${1:?}

save_context
settings=$(drave ready --wait 1m >&2 && drave config show node default --output tabs) ||
  fail "cannot read the cluster's min.insync.replicas: repair the cluster, or skip this check with --no-hooks"
stored=$(awk '$1 == "min.insync.replicas" {print $2}' <<<"$settings")
[ "$stored" = "$minimum" ] || fail "the cluster's min.insync.replicas is ${stored:-not set}, and restarting the pods does not change it.
To change it to $minimum, run this command and upgrade again:
  ${BROKER_EXEC:?} drave config set node default min.insync.replicas=$minimum"
