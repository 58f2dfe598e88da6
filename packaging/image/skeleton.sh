#!/bin/bash
# skeleton.sh DIRECTORY   copies the workspace in the current directory to DIRECTORY, with empty crates in place of Drave's
# Building the copy compiles the dependencies. The copy changes only with the manifests, so Docker caches that step.
set -euo pipefail
skeleton=${1:?}

files() {
  find . -name target -prune -o -name "$1" -print
}

mkdir -p "$skeleton"
files Cargo.toml | xargs cp --parents -t "$skeleton" Cargo.lock .cargo/config.toml
files lib.rs | xargs -I{} install -D -m 644 /dev/null "$skeleton/{}"
files main.rs | while read -r file; do
  mkdir -p "$skeleton/$(dirname "$file")"
  echo 'fn main() {}' >"$skeleton/$file"
done
# A dependency of openraft.
cp -r --parents raft/histogram "$skeleton"
