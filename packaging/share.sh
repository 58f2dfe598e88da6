#!/bin/bash
# share.sh BINARY DIR   writes the man pages and shell completions to DIR in the layout of /usr/share.
set -euo pipefail
binary=${1:?} share=${2:?}

completion() {
  mkdir -p "$share/${2%/*}"
  "$binary" completion "$1" >"$share/$2"
}

"$binary" manual "$share/man/man1"
gzip --force --best --no-name "$share"/man/man1/*.1
completion bash bash-completion/completions/drave
completion zsh zsh/vendor-completions/_drave
completion fish fish/vendor_completions.d/drave.fish
