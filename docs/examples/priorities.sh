#!/bin/sh
# Shows that workers get urgent jobs twice as often as normal ones.
set -eu
export DRAVE_BOOTSTRAP="${DRAVE_BOOTSTRAP:-localhost:9092}"

for topic in normal urgent; do
  drave topic create "$topic"
  seq 30000 | kcat -b "$DRAVE_BOOTSTRAP" -P -t "$topic"
done
drave config set group workers drave.share.priority=urgent:2,normal:1

# The topics of the first 30,000 jobs.
drave consume urgent normal --share workers --count 30000 --format '%t\n' | sort | uniq -c
