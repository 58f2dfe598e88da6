#!/bin/bash
# Adds the settings of this pod to the shared ones, and starts the broker.
set -euo pipefail
# shellcheck source=/dev/null
. /etc/drave/common.sh
id=${POD_NAME##*-}
host=$POD_NAME.${POD_DOMAIN:?}

external_address() {
  local hosts port=${EXTERNAL_PORT:?} pattern=${EXTERNAL_HOST:-${NODE_IP:?}}
  [ "$EXTERNAL_TYPE" != NodePort ] || port=$((port + id))
  if [ -n "${EXTERNAL_HOSTS:-}" ]; then
    read -ra hosts <<<"$EXTERNAL_HOSTS"
    pattern=${hosts[id]:?add the address of this pod to external.hosts}
  fi
  [[ $pattern != *:* ]] || pattern="[$pattern]"
  echo "${pattern//'{id}'/$id}:$port"
}

roles_and_listeners() {
  local roles=broker listeners=CLIENT://:9092,INTERNAL://:9091 advertised=CLIENT://$host:9092,INTERNAL://$host:9091
  if ((id < 3)); then
    roles+=,controller listeners+=,CONTROLLER://:9093 advertised+=,CONTROLLER://$host:9093
    # A voter with an empty volume replaces its former entry in the quorum.
    echo controller.quorum.auto.join.enable=true
  fi
  if [ -n "${EXTERNAL_TYPE:-}" ]; then
    listeners+=,EXTERNAL://:9094
    advertised+=,EXTERNAL://$(external_address)
  fi
  printf '%s\n' "node.id=$id" "process.roles=$roles" "listeners=$listeners" "advertised.listeners=$advertised"
}

# On a node that is newer than the release, the pod keeps its last rack: a volume normally stays in its zone.
rack_of_node() {
  local saved=/var/lib/kafka/data/rack rack
  rack=$(awk -v node="${NODE_NAME:?}" '$1 == node {print $2}' /etc/drave/racks)
  if [ -n "$rack" ]; then
    # A full volume must not prevent the start.
    { echo "$rack" >"$saved.new" && mv "$saved.new" "$saved"; } || true
    echo "$rack"
  elif [ -s "$saved" ]; then
    cat "$saved"
  else
    fail "the rack of node $NODE_NAME is unknown: give the node the label $RACK_LABEL, and run helm upgrade"
  fi
}

[ -z "${RACK_LABEL:-}" ] || RACK=$(rack_of_node)
rm -f /tmp/stop
save_context
{
  with_password "${SERVER_PROPERTIES:?}"
  roles_and_listeners
  [ -z "${RACK:-}" ] || echo "broker.rack=$RACK"
} >/tmp/server.properties
exec drave /tmp/server.properties
