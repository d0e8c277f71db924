name: test
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      script:
        description: The script that runs the tests, with its options
        type: string
        required: true

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.100.1-bookworm
      # Test hosts are namespaces with their own engines, whose files cannot be on an overlay file system.
      options: --privileged --init
      volumes: ['/tmp', '/var/cache', '/var/lib', '/lib/modules:/lib/modules:ro']
    env:
      # Overrides rust-toolchain.toml, so that a new release of Clippy fails no unrelated change.
      RUSTUP_TOOLCHAIN: 1.100.1
      # No build outlives the job, and the compiler's incremental state would take 7 GiB of its disk.
      CARGO_INCREMENTAL: 0
      # The checkout belongs to the runner's user.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: '*'
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: $SCRIPT
        env:
          SCRIPT: ${{ inputs.script || '.ci/run' }}
