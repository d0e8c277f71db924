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
