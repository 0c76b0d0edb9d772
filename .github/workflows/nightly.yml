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
    name: npm run ${{ matrix.script }}
    strategy:
      fail-fast: false
      matrix:
        script: ['test:stress', 'test:compat']
    runs-on: ubuntu-latest
    timeout-minutes: 150
    # The same system as in ci.yml.
    container:
      image: node:20-bookworm
      options: --init --shm-size=1g
    steps:
      # The upgrade test builds an older commit.
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
      - run: npm run ${{ matrix.script }}
