# Deploys the branch main, and a preview of each pull request.
# Save this as .github/workflows/deploy.yml, and set your project's name.
name: Deploy

on:
  push:
    branches: [main]
  pull_request:
  # Unlike pull_request, this also runs if the branch has conflicts. Never check the branch out in its job.
  pull_request_target:
    types: [closed]

permissions:
  contents: read

concurrency: deploy-${{ github.event.number || 'production' }}

env:
  COMPOSE_PROJECT_NAME: notes
  SWARMR_URL: ${{ vars.SWARMR_URL }}

jobs:
  production:
    if: github.event_name == 'push'
    runs-on: ubuntu-latest
    environment: production
    env:
      SWARMR_CREDENTIALS: ${{ secrets.SWARMR_PRODUCTION }}
    steps:
      - uses: actions/checkout@v5
      - run: curl -fsSL "$SWARMR_URL/install.sh" | sh -s -- --prefix ~/.local "$SWARMR_URL"
      - run: ~/.local/bin/swarmr deploy

  preview:
    # Pull requests from forks and from Dependabot get no secrets.
    if: github.event_name == 'pull_request' && github.event.pull_request.head.repo.full_name == github.repository && github.actor != 'dependabot[bot]'
    runs-on: ubuntu-latest
    env:
      SWARMR_CREDENTIALS: ${{ secrets.SWARMR_PREVIEWS }}
      SWARMR_NAMESPACE: previews
    steps:
      - uses: actions/checkout@v5
      - run: curl -fsSL "$SWARMR_URL/install.sh" | sh -s -- --prefix ~/.local "$SWARMR_URL"
      - run: ~/.local/bin/swarmr deploy -E "preview-${{ github.event.number }}"

  remove-preview:
    if: github.event_name == 'pull_request_target'
    runs-on: ubuntu-latest
    env:
      SWARMR_CREDENTIALS: ${{ secrets.SWARMR_PREVIEWS }}
      SWARMR_NAMESPACE: previews
    steps:
      - run: curl -fsSL "$SWARMR_URL/install.sh" | sh -s -- --prefix ~/.local "$SWARMR_URL"
      - run: ~/.local/bin/swarmr stack rm --volumes "$COMPOSE_PROJECT_NAME-preview-${{ github.event.number }}"
