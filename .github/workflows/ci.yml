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
    name: ${{ matrix.steps }}
    runs-on: ubuntu-latest
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        steps:
          - format,tidy,clippy,budget --long
          - packages,documentation,doctests --long
          - servers,tests,page,dashboard
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchain
        with:
          cache: ${{ strategy.job-index }}
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-nextest
      # Installs the servers that Debian lacks.
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run --only ${{ matrix.steps }}

  # Without nextest, so that the fallback to `cargo test` is tested too.
  nightly:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchain
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run --long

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
          node-version: 20.20.2
      - run: cargo xtask dashboard && git diff --exit-code

  dependencies:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: EmbarkStudios/cargo-deny-action@v2
