# The quick checks. .ci/run has all suites, and needs root and an hour.
name: checks

on:
  push:
  schedule:
    - cron: "17 5 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    if: github.event_name != 'schedule'
    strategy:
      fail-fast: false
      matrix:
        target: [test, lint]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests take the releases from the history
          persist-credentials: false
      # With CI=true, a test that is skipped for lack of root would fail.
      - run: env -u CI make ${{ matrix.target }}

  audit:
    if: github.event_name != 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make audit
