name: toolchain
description: Installs the oldest compiler that the project promises, which is `rust-version` in Cargo.toml
inputs:
  cache:
    description: Separates the caches of jobs that build different things
    default: ""
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
        rustup toolchain install "$version" --profile minimal --component clippy,rustfmt
        rustup default "$version"
    - uses: Swatinem/rust-cache@v2
      with:
        key: ${{ inputs.cache }}
