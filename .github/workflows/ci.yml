name: ci
on:
  push:
    branches: ["**"]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    uses: ./.github/workflows/gate.yml

  arm:
    uses: ./.github/workflows/gate.yml
    with:
      runner: ubuntu-24.04-arm
