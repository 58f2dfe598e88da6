#!/bin/bash
# Builds the server and prints its path. $DRAVE_BINARY names another one instead. The program needs the C library of the building system
# or a newer one. It is not linked statically: glibc loads the system's modules for host names, which crashes static programs.
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -z "${DRAVE_BINARY:-}" ]; then
  cargo build --profile dist --locked --package drave --bin drave >&2
  DRAVE_BINARY=target/dist/drave
fi
realpath "$DRAVE_BINARY"
