#!/usr/bin/env bash
# shots.sh LINK DIRECTORY
# Makes pictures of the console's pages, wide and narrow, light and dark. LINK is the one that demo.py prints.
set -euo pipefail
link=$1 out=$(realpath "${2:?usage: shots.sh LINK DIRECTORY}")
profile=$(mktemp -d)
trap 'rm -rf "$profile"' EXIT

for page in overview topics topics/orders{,/produce,/consumers,/traffic,/partitions,/settings,/change} groups \
  groups/analytics groups/mailers/dead-letters queues nodes nodes/1 mirrors mirrors/legacy backups access; do
  for screen in "wide 1366,1000" "narrow 500,1000"; do
    for scheme in "dark 0" "light 1"; do
      timeout 60 chromium --headless --no-sandbox --hide-scrollbars --user-data-dir="$profile" --window-size="${screen#* }" \
        --blink-settings=preferredColorScheme="${scheme#* }" --virtual-time-budget=3000 \
        --screenshot="$out/${page//\//-}-${screen% *}-${scheme% *}.png" "${link/\#/#/${page#overview}?}" 2>/dev/null
    done
  done
done
