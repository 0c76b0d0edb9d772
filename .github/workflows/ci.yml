name: CI

on:
  push:
    branches: [main]
  pull_request:
  # The release workflow runs this one before it publishes.
  workflow_call:

permissions:
  contents: read

jobs:
  gate:
    name: Checks and tests (Node.js ${{ matrix.node }})
    strategy:
      fail-fast: false
      matrix:
        # Node.js 24 has another implementation of AsyncLocalStorage.
        node: [20, 24]
    runs-on: ubuntu-latest
    timeout-minutes: 40
    # The tests run as root on Debian 12, so they install the server versions that docs/versions.md lists.
    container:
      image: node:${{ matrix.node }}-bookworm
      options: --init --shm-size=1g
    steps:
      - uses: actions/checkout@v5
      # The workspace belongs to another user than the container's root, so git would refuse to read it.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/cache@v4
        with:
          path: |
            ~/.npm
            ~/.cache/nestjs-locked
          key: gate-${{ matrix.node }}-${{ hashFiles('package-lock.json', 'tools/requirements.mjs') }}
      - run: bash .ci/run

  first-run:
    name: npm start and npm test without root (${{ matrix.os }}, Node.js ${{ matrix.node }})
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
        node: [22, 24, 26]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
      - run: npm start
      # This is the first run of a new contributor, in which a missing server is not a failure.
      - run: npm test
        env:
          CI: 'false'
