name: ci
on:
  push:
  pull_request:
  schedule: [{cron: "0 3 * * *"}]
permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The script installs Debian packages, and the tests of full disks mount file systems.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/run ${{ github.event_name == 'schedule' && 'nightly' || '' }}
