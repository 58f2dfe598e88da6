#!/bin/bash
# images.sh BINARY NAME [TAG]   builds the images NAME:TAG and NAME:TAG-static from a local binary. TAG is latest by default.
# Their contents and settings match the Dockerfile, from which the settings are read, but no base image has to be pulled.
set -euo pipefail
umask 022
name=${2:?}:${3:-latest}
here=$(dirname "$0")/image
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Debug symbols occupy hundreds of megabytes.
binary=$work/drave
strip -o "$binary" "${1:?}"

# import_stage PATTERN DIR IMAGE USER   PATTERN matches the first line of the stage. USER owns the data directory.
import_stage() {
  local settings=()
  mapfile -t settings < <(awk -v first="$1" '/^FROM/{found = $0 ~ first} found && /^(USER|WORKDIR|ENV|VOLUME|EXPOSE|CMD|ENTRYPOINT) /{print "--change"; print}' "$here/../../Dockerfile")
  tar -C "$2" --owner=0 --group=0 --exclude=./var/lib/drave -cf "$work/image.tar" .
  tar -C "$2" --owner="$4" --group="$4" -rf "$work/image.tar" ./var/lib/drave
  docker import "${settings[@]}" "$work/image.tar" "$3"
}

"$here/root.sh" "$binary" "$work/static"
"$here/root.sh" "$binary" "$work/default" with-shell
import_stage "AS static$" "$work/static" "$name-static" 1000
import_stage "^FROM scratch$" "$work/default" "$name" 0
