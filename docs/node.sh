#!/bin/sh
# node.sh NODE [ROLES]   runs one node of the cluster that three-nodes.sh starts, until Ctrl-C or SIGTERM, and reports
#                        when it is ready, with the link to its console. ROLES defaults to broker,controller. The drave
#                        binary must be next to docs/, on the PATH, or built by `cargo build --release`.
# node.sh NODE stop      stops the node with SIGTERM and waits for it to exit.
# Node 1 listens for clients on localhost:PORT (default 9092), node 2 on the next port, and so on.
# Controller ports are 10,000 higher. HTTP ports, for the console and metrics, are 312 higher: by default from 9404.
# FOLDER is the directory for configuration, data and log files (default ./three-nodes).
set -eu
node=$1 roles=${2:-broker,controller}
folder=${FOLDER:-$PWD/three-nodes} first=${PORT:-9092}
client=$((first + node - 1)) controller=$((first + 10000 + node - 1)) http=$((first + 312 + node - 1))
name=$folder/node$node
top=$(cd "$(dirname "$0")/.." && pwd)
for program in "$top/target/release/drave" "$top/drave" "$(command -v drave || true)"; do
  [ ! -x "$program" ] || break
done
[ -x "$program" ] || { echo "cannot find the drave binary; put it on the PATH"; exit 1; }
command="$program $name.properties"

# Prints the node's process ID if it is running. Minimal systems have no ps.
process() {
  grep -lsF -e "$name.properties" /proc/[0-9]*/cmdline | while IFS=/ read -r _ _ id _; do
    [ "$(tr '\0' ' ' 2>/dev/null <"/proc/$id/cmdline")" != "$command " ] || echo "$id"
  done
}

stop() {
  pid=$(process)
  [ -n "$pid" ] || { echo "node $node is not running"; exit 1; }
  kill "$pid"
  while [ -n "$(process)" ]; do sleep 0.1; done
}

# Prints the console's link, which a broker logs as it begins to serve. Its key changes with each start.
console() {
  for _ in 1 2 3 4 5; do
    link=$(tail -n "+$((old_lines + 1))" "$name.log" | sed -n 's/.* console: \(http[^ ]*\).*/\1/p')
    [ -z "$link" ] || { echo "node $node console: $link"; return; }
    sleep 0.2
  done
}

# Reports when the node, which replaces this shell through exec, becomes ready or exits.
watch() {
  while sleep 0.2 && kill -0 $$ 2>/dev/null; do
    if "$program" --probe "localhost:$1" 2>/dev/null; then
      echo "node $node serves requests on localhost:$1"
      console
      return
    fi
  done
  echo "node $node has exited; see $name.log"
}

[ "$roles" != stop ] || { stop; exit; }
[ -z "$(process)" ] || { echo "node $node is already running"; exit 1; }
listeners="" serves=$controller
case $roles in *controller*) listeners=CONTROLLER://localhost:$controller ;; esac
case $roles in *broker*) listeners=PLAINTEXT://localhost:$client${listeners:+,$listeners} serves=$client ;; esac
mkdir -p "$folder"
cat >"$name.properties" <<END
node.id=$node
process.roles=$roles
listeners=$listeners
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
controller.quorum.bootstrap.servers=localhost:$((first + 10000)),localhost:$((first + 10001)),localhost:$((first + 10002))
drave.http.listeners=127.0.0.1:$http
log.dirs=$name
END
touch "$name.log"
old_lines=$(wc -l <"$name.log")
echo "node $node: process $$, log in $name.log"
# Detach the watcher, because the node would not reap a child process.
(watch "$serves" &)
exec "$program" "$name.properties" >>"$name.log" 2>&1
