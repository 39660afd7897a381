name: ci

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchain
        with:
          cache: test
      - uses: ./.github/actions/servers
      - run: .ci/run

  packages:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchain
        with:
          cache: packages
      - run: .ci/run --long --only packages,documentation

  nightly:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchain
      - uses: ./.github/actions/servers
      - run: .ci/run --long

  # Without servers, and with other features than those of the whole workspace.
  plain:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchain
      - run: cargo test --locked

  # The tools for chaos and some other tests read /proc, so this names its packages.
  macos:
    if: github.event_name == 'schedule'
    runs-on: macos-latest
    timeout-minutes: 120
    env:
      CARGO_PROFILE_DEV_DEBUG: "false"
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchain
      - uses: mamba-org/setup-micromamba@v2
      - run: brew install openssl@3 pgbouncer prometheus tinyproxy
      - run: cargo check --locked --package catga --all-features
      - run: cargo xtask test --only servers
      - run: >-
          cargo test --locked --no-fail-fast --package catga-journal --package catga-raft --package catga-sqlite
          --package catga-nats-adapter --package catga-postgres --package catga-tests -- --skip searches::
      - run: cargo test --locked --no-fail-fast --package catga-nats-adapter --package catga-postgres --test nats --test postgres
      - run: cargo run --locked --package order-cluster -- --demo

  # A program that depends on Catga does not get our Cargo.lock.
  newest-dependencies:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install stable --profile minimal --component clippy,rustfmt && rustup default stable
      - uses: ./.github/actions/servers
      - run: cargo update
        env:
          CARGO_RESOLVER_INCOMPATIBLE_RUST_VERSIONS: allow
      - run: .ci/run --only servers,build,tests,doctests

  # The other jobs have only the mock cluster of librdkafka.
  kafka:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    services:
      kafka:
        image: apache/kafka:4.0.0
        ports: ["9092:9092"]
        options: >-
          --health-cmd "/opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list"
          --health-interval 10s --health-timeout 30s --health-retries 12
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchain
      # Unlike `cargo test`, it fails if no test has the name.
      - run: .ci/run catga-kafka any_broker
        env:
          KAFKA_BROKERS: localhost:9092

  # `tidy` trusts the hashes in dashboard/built.txt. This compares the bytes.
  dashboard-files:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchain
      - uses: actions/setup-node@v4
        with:
          node-version: 26.15.1
      - run: cargo xtask dashboard && git diff --exit-code

  dependencies:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: EmbarkStudios/cargo-deny-action@v2
