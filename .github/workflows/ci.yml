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

permissions:
  contents: read

jobs:
  list-steps:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: echo "steps=$(.ci/run --list ${{ inputs.all && '--all' || '' }})" >>"$GITHUB_OUTPUT"

  # One job for each step of .ci/run. The longest is `long`, for which the limits leave twice its time on two cores.
  suites:
    name: ${{ matrix.step }}
    needs: list-steps
    runs-on: ubuntu-latest
    timeout-minutes: ${{ inputs.all && 240 || 60 }}
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list-steps.outputs.steps) }}
    container:
      image: node:26-bookworm
      # The cluster and network tests create network namespaces. The init process reaps the processes that tests kill.
      options: --privileged --init --shm-size 1g
    steps:
      - uses: actions/checkout@v5
        with:
          # The step upgrade builds the previous release from the history. The 0 is quoted, because the number counts as false.
          fetch-depth: ${{ matrix.step == 'upgrade' && '0' || '1' }}
      # In a container, the checkout belongs to another user.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - if: matrix.step == 'hunt-toolchains' || matrix.step == 'server-versions'
        uses: actions/setup-go@v6
        with:
          go-version-file: devtools/test/cli/hunt/shops/go.mod
          cache: false
      - if: matrix.step == 'server-versions' || matrix.step == 'postgres-versions' || matrix.step == 'long'
        uses: mamba-org/setup-micromamba@v2
      - run: .ci/run ${{ inputs.all && '--all' || '' }} ${{ matrix.step }}

  slow-tests-of-changed-folders:
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container:
      image: node:26-bookworm
      options: --privileged --init --shm-size 1g
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      # In a container, the checkout belongs to another user.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run --since ${{ github.event.pull_request.base.sha }}

  # The README's commands with nothing but Node: as an ordinary user, without .git, and in an awkward path.
  only-node:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - run: >-
          git archive HEAD | docker run -i --init --shm-size 1g -u node -w /home/node node:26-slim
          sh -c 'mkdir "my café" && cd "my café" && tar x && npm ci && npm start && npm test'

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
          node-version: 26
      - run: npm ci
      - run: npm start
      - run: npm test
