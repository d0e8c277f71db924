name: nightly
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    uses: ./.github/workflows/test.yml
    with:
      script: scripts/test --full
  nightly:
    uses: ./.github/workflows/test.yml
    with:
      script: scripts/nightly
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    env:
      # The compiler of test.yml.
      RUSTUP_TOOLCHAIN: 1.100.1
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo run --locked --package swarmr-cli -- --version
