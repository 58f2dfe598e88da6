#!/bin/bash
# Builds the server and prints its path. $DRAVE_BINARY selects an existing binary instead. The binary requires the build system's glibc version
# or later. It is not linked statically: glibc loads the system's name resolution modules, which crashes static binaries.
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -z "${DRAVE_BINARY:-}" ]; then
  cargo build --profile dist --locked --package drave --bin drave >&2
  DRAVE_BINARY=target/dist/drave
fi
realpath "$DRAVE_BINARY"
