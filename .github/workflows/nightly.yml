name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # `.ci/run --all` draws new seeds for the random tests. It also stalls the tests of time limits, drops packets (the step `network`),
  # and runs the oldest and the newest PostgreSQL.
  test:
    uses: ./.github/workflows/ci.yml
    with:
      all: true

  # Fails if a new release of a library has changed a member that a guard needs.
  latest-libraries:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: node:26-bookworm
      options: --init --shm-size 1g
    steps:
      - uses: actions/checkout@v5
      - run: .ci/run latest-libraries

  # Runs `prisma migrate dev` and `db pull` after Holdfast's printed SQL. Prisma downloads its native schema engine for them.
  prisma-engine:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    container:
      image: node:26-bookworm
      options: --init --shm-size 1g
    steps:
      - uses: actions/checkout@v5
      - run: .ci/run prisma-engine

  # A coordinator and two workers from the official image, as compose.yaml describes them. The tests crash all three.
  citus:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      # This starts the three nodes, waits until they answer, and joins them.
      - run: docker compose --profile citus run --rm citus-setup
      - run: .ci/run citus topologies
        env:
          HOLDFAST_TEST_CITUS_URL: postgres://postgres@127.0.0.1:9700/postgres
      - if: failure()
        run: docker compose --profile citus logs --tail 200 citus citus-1 citus-2

  # A separate job, because measuring slows the tests down. There is no threshold.
  coverage:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container:
      image: node:26-bookworm
      options: --privileged --init --shm-size 1g
    steps:
      - uses: actions/checkout@v5
      - run: .ci/run coverage
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: coverage
          path: .cache/coverage/lcov.info
          include-hidden-files: true
