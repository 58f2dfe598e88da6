# The checks that run every night and before a release.
name: all
on:
  workflow_call:
permissions:
  contents: read
defaults:
  run:
    shell: bash

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      areas: ${{ steps.list.outputs.areas }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: |
          areas=$(.ci/run areas | jq --raw-input --null-input --compact-output '[inputs]')
          echo "areas=$areas" >>"$GITHUB_OUTPUT"

  area:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        area: ${{ fromJSON(needs.list.outputs.areas) }}
    uses: ./.github/workflows/gate.yml
    with:
      part: ${{ matrix.area }}

  # The plain gate. The areas need further programs from conda-forge, which may lack builds for ARM.
  arm:
    uses: ./.github/workflows/gate.yml
    with:
      runner: ubuntu-24.04-arm

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: |
          micromamba create --yes --prefix "$RUNNER_TEMP/tools" --channel conda-forge cargo-deny=0.19
          echo "$RUNNER_TEMP/tools/bin" >>"$GITHUB_PATH"
      - run: rustup toolchain install
      - run: cargo deny --workspace --locked check advisories

  # The areas build their images with packaging/images.sh.
  dockerfile:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: docker build --tag drave .
      - run: docker build --tag drave:latest-static --target static .
      - run: packaging/smoke-test.sh drave:latest drave:latest-static
