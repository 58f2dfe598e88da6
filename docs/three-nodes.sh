#!/bin/sh
# three-nodes.sh   runs three nodes on this machine until Ctrl-C, and prints the links to their consoles.
# Clients use localhost:9092,localhost:9093,localhost:9094. In the source tree, it builds Drave first.
# See node.sh for the node configuration and the PORT and FOLDER variables.
set -eu
docs=$(dirname "$0")
[ ! -f "$docs/../Cargo.toml" ] || cargo build --release --manifest-path "$docs/../Cargo.toml"
pids=
for node in 1 2 3; do
  "$docs/node.sh" $node &
  pids="$pids $!"
done
# Ignore errors for nodes that have already exited.
trap 'kill $pids 2>/dev/null || true; wait' INT TERM
wait
