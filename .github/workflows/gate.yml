# Runs .ci/run with Apache Kafka.
name: gate
on:
  workflow_call:
    inputs:
      part:
        description: An area, or nightly. By default, the plain gate.
        type: string
        default: ""
      runner:
        type: string
        default: ubuntu-24.04
permissions:
  contents: read
defaults:
  run:
    shell: bash
env:
  DRAVE_KAFKA_HOME: /opt/kafka
  # Not named KAFKA_*, which the brokers would read as settings.
  APACHE_KAFKA_VERSION: 4.3.1
  APACHE_KAFKA_SHA512: c7d7b2318cb51aa0c61d3246a51c349210073c5c9b754947ef965a439f2f939e8600f204e134a75ac31faf3829c9370960ef7c6a9886c8a1dbf0339a21f4c54c

jobs:
  run:
    runs-on: ${{ inputs.runner }}
    timeout-minutes: 150
    # The script installs Debian packages, and the tests of full disks mount file systems. The last two options are for Docker and Kubernetes.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --cgroupns=host --volume /var/lib/docker
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # Tests read the sources and the chart of earlier releases from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      # A cache that was saved with zstd is found only if zstd is installed.
      - run: apt-get update && apt-get install --yes --no-install-recommends python3 zstd
      - run: rustup toolchain install
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none

      - name: Cache the build
        uses: actions/cache@v5
        with:
          key: build-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml', '.cargo/config.toml') }}
          path: |
            /usr/local/cargo/registry
            target/debug/.fingerprint
            target/debug/build
            target/debug/deps

      - name: Cache Apache Kafka
        uses: actions/cache@v5
        with:
          key: kafka-${{ env.APACHE_KAFKA_VERSION }}
          path: target/kafka.tgz
      - name: Install Apache Kafka
        run: |
          download() {
            curl --fail --location --no-progress-meter --retry 3 --create-dirs --output target/kafka.tgz \
              "$1/kafka/$APACHE_KAFKA_VERSION/kafka_2.13-$APACHE_KAFKA_VERSION.tgz"
          }
          # Superseded releases are only in the archive, which is slow.
          [ -e target/kafka.tgz ] || download https://downloads.apache.org || download https://archive.apache.org/dist
          sha512sum --check <<<"$APACHE_KAFKA_SHA512  target/kafka.tgz"
          mkdir "$DRAVE_KAFKA_HOME"
          tar -C "$DRAVE_KAFKA_HOME" --strip-components=1 -xzf target/kafka.tgz

      # The tests mount their files and connect to published ports, so the engine must share their file system and network.
      - name: Start Docker
        if: inputs.part == 'packaging'
        run: |
          apt-get install --yes --no-install-recommends docker.io docker-compose
          export DOCKER_HOST=unix:///run/docker-tests.sock
          echo "DOCKER_HOST=$DOCKER_HOST" >>"$GITHUB_ENV"
          setsid --fork dockerd --host "$DOCKER_HOST" >/var/log/dockerd.log 2>&1 </dev/null
          timeout 60 sh -c 'until docker info; do sleep 1; done' || { cat /var/log/dockerd.log; exit 1; }

      - name: Build the previous release
        if: inputs.part == 'upgrade' || inputs.part == 'nightly'
        run: |
          binary=$(.ci/previous-release)
          echo "DRAVE_RELEASED=$binary" >>"$GITHUB_ENV"

      - run: .ci/run ${PART:+"$PART"}
        env:
          PART: ${{ inputs.part }}
      - uses: actions/upload-artifact@v5
        if: ${{ !cancelled() }}
        with:
          name: junit-${{ inputs.part || 'plain' }}-${{ runner.arch }}
          path: target/gate/*.xml
          if-no-files-found: ignore
          overwrite: true
