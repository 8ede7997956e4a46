name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      all:
        description: Run every suite, with `.ci/run --all`
        type: boolean
        default: false
      node:
        description: The major version of Node for the suites
        type: number
        default: 20

permissions:
  contents: read

jobs:
  suites:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ inputs.all && 180 || 45 }}
    container:
      image: node:${{ inputs.node || 20 }}-bookworm
      # The cluster tests create network namespaces. The init process reaps the processes that tests kill.
      options: --privileged --init --shm-size 1g
    steps:
      - uses: actions/checkout@v5
      - if: inputs.all
        uses: actions/setup-go@v6
        with:
          go-version-file: packages/devtools/test/cli/hunt/shops/go.mod
          cache: false
      - if: inputs.all
        uses: mamba-org/setup-micromamba@v2
      - run: .ci/run ${{ inputs.all && '--all' || '' }}

  newer-node:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    strategy:
      matrix:
        node: [22, 24]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
      - run: npm ci && npm test

  other-platforms:
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    # Holdfast has not yet run on these platforms. Once a job has passed, remove this line and update the README.
    continue-on-error: true
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 24
      - run: npm ci
      - run: npm start
      - run: npm test
