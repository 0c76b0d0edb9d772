name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
  # The release workflow runs this one before it publishes.
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        # Each job is one folder of tests. docs/contributing/tests.md describes them.
        command:
          - npm run test:stress -- stress/simulation
          - npm run test:stress -- stress/conformance
          - npm run test:stress -- stress/drivers
          - npm run test:stress -- stress/soak
          - npm run test:stress -- stress/load
          - npm run test:stress -- stress/faults
          - npm run test:stress -- stress/random-faults
          - npm run test:stress -- stress/failovers
          - npm run test:stress -- stress/dashboard
          - npm run test:compat -- compat/docs
          - npm run test:compat -- compat/orms
          - npm run test:compat -- compat/packages
          - npm run test:compat -- compat/servers
          - npm run test:compat -- compat/serial
    runs-on: ubuntu-latest
    timeout-minutes: 30
    # The same system as in ci.yml.
    container:
      image: node:24-bookworm
      options: --init --shm-size=1g
    steps:
      # The upgrade test builds an older commit.
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/cache@v4
        with:
          path: |
            ~/.npm
            ~/.cache/nestjs-locked
          key: gate-24-${{ hashFiles('package-lock.json', 'tools/requirements.mjs') }}
      - run: ${{ matrix.command }}
