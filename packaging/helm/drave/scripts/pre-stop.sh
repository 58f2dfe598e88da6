#!/bin/bash
# pre-stop.sh LIMIT [PAUSE]   keeps a terminating broker running for PAUSE seconds, and while the cluster depends on it.
# It ends after LIMIT seconds, or once /tmp/stop exists.
# The readiness probe is not enough: a rolling update ignores the pods that it has not reached yet.
set -uo pipefail
limit=${1:?} pause=${2:-0} id=${POD_NAME##*-}
connection=(--bootstrap-server "$POD_NAME.${POD_DOMAIN:?}:9091" --command-config /tmp/client.properties)

log() {
  echo "pre-stop: $1" >>/proc/1/fd/2
}

missing_voter() {
  ((id >= 3)) || timeout 15 drave node list "${connection[@]}" |
    awk -v id="$id" '$1 < 3 && $1 != id && $NF == "fenced" {print "voter " $1 " is down"}'
}

# Finds another voter that is silent or being replaced in $1, the output of `drave ready --in-sync`. That is only the
# first problem, so a stale address, which a new pod can have, may hide such a voter.
unsettled_voter() {
  ((id < 3)) || return 0
  local row=$'(voter|address|other)\t([0-9-]+)\t([^\n]*)'
  if [[ $1 =~ $row ]]; then
    case ${BASH_REMATCH[1]}:${BASH_REMATCH[2]} in
      "voter:$id" | other:*) ;;
      *) echo "${BASH_REMATCH[3]}" ;;
    esac
  fi
}

missing_replicas() {
  timeout 15 kafka-topics.sh "${connection[@]}" --describe --under-replicated-partitions |
    awk -v isr="Isr: ([0-9]+,)*$id([^0-9]|\$)" '$0 ~ isr {n++} END {if (n) print n " partitions are under-replicated"}'
}

# Fails if this broker serves no clients, or the quorum is lost. Waiting is useless then.
reasons_to_wait() {
  local refusal status reasons
  # Unlike missing_replicas, this check ignores the new replicas of a reassignment.
  refusal=$(timeout 15 drave ready --in-sync --output tabs "${connection[@]}" 2>&1) && return
  status=$?
  timeout 15 drave ready "${connection[@]}" || return
  reasons=$(unsettled_voter "$refusal" && missing_voter && missing_replicas) || return
  echo "$reasons"
  # After a timeout or a lost connection, the state of the voters is unknown.
  [ -n "$reasons" ] || ((status == 1))
}

# Whether two voters are terminating, and the third is too, or has no pod or no running machine. A rolling update
# and an eviction each take only one pod, so someone is stopping the whole cluster.
all_voters_are_leaving() {
  local voter terminating=0
  for voter in 0 1 2; do
    case $(timeout 5 busybox nc -w 1 "${POD_NAME%-*}-$voter.$POD_DOMAIN" 9095 </dev/null 2>&1) in
      terminating) terminating=$((terminating + 1)) ;;
      *"bad address"* | *"timed out"* | *"No route to host"*) ;;
      *) return 1 ;;
    esac
  done
  ((terminating >= 2))
}

# The pods' Service includes this terminating pod, so its name resolves until the Service is deleted. A DNS server that
# fails gives another answer.
is_uninstalled() {
  [[ $(timeout 5 busybox nslookup -type=a "$POD_DOMAIN" 2>&1) == *NXDOMAIN* ]]
}

# Kubernetes does not tell a pod which others are terminating, so each says so itself until its container ends.
busybox nc -ll -p 9095 -e echo terminating </dev/null &>/dev/null &

failures=0 logged=
while ((SECONDS < limit && failures < 5)) && [ ! -e /tmp/stop ]; do
  if is_uninstalled; then
    log "stopping, because the release is uninstalled"
    exit 0
  elif all_voters_are_leaving; then
    log "stopping, because all voters are terminating"
    exit 0
  elif reasons=$(reasons_to_wait); then
    ((SECONDS >= pause)) || reasons=${reasons:-clients may still have the old address of a restarted pod}
    [ -n "$reasons" ] || exit 0
    [ "$reasons" = "$logged" ] || log "waiting: ${reasons//$'\n'/; }. To stop now, run: touch /tmp/stop"
    failures=0 logged=$reasons
  else
    failures=$((failures + 1))
  fi
  sleep 1
done
log "stopping, although replicas may be out of sync"
