# For a tag such as v0.3.0: builds and smoke-tests the release on both architectures, and publishes it if all tests pass.
# They include rolling upgrades from the previous release, which gate.yml builds from its commit.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  IMAGE: ghcr.io/${{ github.repository }}

jobs:
  all:
    uses: ./.github/workflows/all.yml

  build:
    strategy:
      matrix:
        # The oldest systems with a runner: a program needs the C library of its build system or a newer one.
        runner: [ubuntu-22.04, ubuntu-22.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - run: sudo apt-get update && sudo apt-get install --yes bash-static busybox-static
      - run: rustup toolchain install
      - run: packaging/release.sh "${GITHUB_REF_NAME#v}" target/files
      - run: packaging/smoke-test.sh target/files
      - name: Install the Debian package as a service
        run: |
          sudo apt-get install --yes ./target/files/*.deb
          drave ready --wait 60s
      - uses: actions/upload-artifact@v5
        with:
          name: release-${{ matrix.runner }}
          path: target/files

  publish:
    needs: [all, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          pattern: release-*
          path: files
          merge-multiple: true
      - run: cd files && sha256sum --check ./*.sha256
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - run: packaging/push-images.sh files "${GITHUB_REF_NAME#v}" "${IMAGE,,}"
      - run: gh release create "$GITHUB_REF_NAME" --title "Drave ${GITHUB_REF_NAME#v}" --notes-file files/notes.md files/drave*
        env:
          GH_TOKEN: ${{ github.token }}
