name: nightly
on:
  schedule: [{cron: "0 3 * * *"}]
  workflow_dispatch:
permissions:
  contents: read

jobs:
  all:
    uses: ./.github/workflows/all.yml

  nightly:
    uses: ./.github/workflows/gate.yml
    with:
      part: nightly
