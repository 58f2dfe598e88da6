#!/bin/bash
# smoke-test.sh ARTEFACT...   checks the licence notices of each artefact, starts a node from it, and produces and consumes a record.
# An artefact is a file that release.sh writes, a directory of such files, or the name of a local image. The chart and the checksums are only compared.
# The archive, the Debian package and the wheel run from a temporary directory, on $PORT (default 9092). Image files stay loaded in Docker.
set -euo pipefail
: "${1:?usage: smoke-test.sh ARTEFACT...}"
here=$(dirname "$0")
limit=60 # seconds for each step

fail() {
  echo "smoke-test.sh: $1" >&2
  exit 1
}

# check_notices DIR [PATTERN...]   looks for one component of each kind, and for the patterns.
check_notices() {
  local pattern notices=$1/THIRD-PARTY-NOTICES
  grep -qs 'Apache License' "$1/LICENSE" || fail "LICENSE is missing"
  [ -s "$notices" ] || fail "THIRD-PARTY-NOTICES is missing"
  for pattern in '^tokio ' '^openraft ' '^Rust standard library ' '] NOTICE' '] aws-lc/LICENSE' '] zstd/LICENSE' \
    '] liblz4/lib/LICENSE' '] mimalloc/LICENSE' 'Permission is hereby granted' "${@:2}"; do
    grep -q "$pattern" "$notices" || fail "THIRD-PARTY-NOTICES has no line that matches '$pattern'"
  done
}

# start_node COMMAND...   waits for the node's own log line, because another broker might answer on the port.
start_node() {
  local deadline=$((SECONDS + limit))
  "$@" >"$work/log" 2>&1 &
  node=$!
  until grep -qs 'ready on' "$work/log"; do
    kill -0 "$node" 2>/dev/null || fail "the node exited at startup"
    [ "$SECONDS" -lt "$deadline" ] || fail "the node is not ready after $limit s"
    sleep 0.1
  done
}

# check_record ADDRESS COMMAND...   COMMAND runs drave.
check_record() {
  local consumed
  timeout "$limit" "${@:2}" produce smoke-test --bootstrap "$1" <<<hello
  consumed=$(timeout "$limit" "${@:2}" consume smoke-test --bootstrap "$1" --from start --exit </dev/null)
  [ "$consumed" = hello ] || fail "produced 'hello', but consumed '$consumed'"
}

# test_binary BINARY PROPERTIES
test_binary() {
  # Without the caller's KAFKA_ variables and saved contexts.
  local drave=(env --ignore-environment "HOME=$work" "$1") address=127.0.0.1:${PORT:-9092}
  start_node "${drave[@]}" "$2" --override "log.dirs=$work/data" --override "listeners=PLAINTEXT://$address" \
    --override drave.http.listeners=
  check_record "$address" "${drave[@]}"
}

test_archive() {
  tar -C "$work" --strip-components=1 -xzf "$1"
  check_notices "$work"
  test_binary "$work/drave" "$work/server.properties"
}

test_package() {
  dpkg-deb --extract "$1" "$work"
  check_notices "$work/usr/share/doc/drave"
  test_binary "$work/usr/bin/drave" "$work/etc/drave/server.properties"
}

test_wheel() {
  python3 -m zipfile --extract "$1" "$work"
  check_notices "$work"/drave-*.dist-info/licenses
  # Unlike pip, zipfile ignores the modes.
  install "$work"/drave-*.data/scripts/drave "$work/server"
  : >"$work/server.properties"
  test_binary "$work/server" "$work/server.properties"
}

test_image() {
  local patterns=('^libc6 ' '^libgcc-s1 ' 'GNU LESSER GENERAL PUBLIC LICENSE')
  container=$(docker create --pull=never --network=none "$1")
  if docker cp "$container:/bin/sh" - >/dev/null 2>&1; then
    patterns+=('^bash-static ' '^busybox-static ')
  fi
  docker cp "$container:/usr/share/doc/drave" - | tar -C "$work" -x
  check_notices "$work/drave" "${patterns[@]}"
  start_node docker start --attach "$container"
  check_record localhost:9092 docker exec --interactive "$container" /drave
}

test_image_file() {
  local image
  image=$(docker load --quiet --input "$1" | sed -n 's/^Loaded image: //p')
  test_image "$image"
}

# The chart has no dependencies. It must equal the directory that tests/helm installs.
test_chart() {
  tar -C "$work" -xzf "$1"
  cmp "$here/../LICENSE" "$work/drave/LICENSE"
  diff --recursive --exclude=LICENSE "$here/helm/drave" "$work/drave"
}

finish() {
  local status=$?
  set +e
  [ -z "$container" ] || docker rm --force --volumes "$container" >/dev/null
  [ -z "$node" ] || { kill -KILL "$node" && wait "$node"; } 2>/dev/null
  if [ "$status" != 0 ]; then
    [ -z "$node" ] || tail -n 30 "$work/log" >&2
    echo "failed: $artefact" >&2
  fi
  rm -rf "$work"
}

test_artefact() (
  artefact=$1 node='' container='' work=$(mktemp -d)
  trap finish EXIT
  case ${1##*/} in
    *-image-*.tar.gz) test_image_file "$1" ;;
    *.tar.gz) test_archive "$1" ;;
    *.deb) test_package "$1" ;;
    *.whl) test_wheel "$1" ;;
    *-chart.tgz) test_chart "$1" ;;
    *.sha256) (cd "$(dirname "$1")" && sha256sum --check --quiet "${1##*/}") ;;
    *)
      docker image inspect "$1" >/dev/null 2>&1 || fail "$1 is neither a release file nor a local image"
      test_image "$1"
      ;;
  esac
  echo "passed: $1"
)

for argument; do
  if [ -d "$argument" ]; then
    for file in "$argument"/drave*; do test_artefact "$file"; done
  else
    test_artefact "$argument"
  fi
done
