name: servers
description: Prepares a runner with Ubuntu, whose user is not root, for the step `servers`
runs:
  using: composite
  steps:
    # What conda-forge lacks. In runlevel 1 no service starts.
    - shell: bash
      run: |
        sudo apt-get update
        sudo RUNLEVEL=1 apt-get install --yes --no-install-recommends \
          btrfs-progs e2fsprogs iproute2 pgbouncer prometheus tinyproxy-bin
    - uses: mamba-org/setup-micromamba@v2
