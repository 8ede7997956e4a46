import { describe, expect, it } from 'vitest'
import type { Status } from '../../src/admin/queries/status.ts'
import { isSimilar, judgeTopics } from '../../src/admin/queries/unattended.ts'
import { exceededLimits } from '../../src/cli/commands/status.ts'
import { ratesBetween } from '../../src/cli/status/measure-rates.ts'
import { printStatus } from '../../src/cli/status/print-status.ts'

const exactly = (value: number) => ({ value, isCapped: false })

const quiet: Status = {
  kinds: [],
  lags: [],
  usesMessages: true,
  outboxes: [],
  queueGroups: [],
  retried: [],
  parked: [],
  leases: [],
  failures: [],
  blockers: [],
  paused: [],
  pausedSchedules: [],
  twoPhase: [],
  prepared: { count: 0, oldestAgeMs: 0 },
  unattended: [],
  work: undefined,
}
const kind = {
  formerNames: [],
  usesBroker: false,
  topic: null,
  group: null,
  processes: 1,
  pausedBy: null,
  limits: {},
  recent: { handled: [], retried: [], failed: [] },
  backlog: null,
}
const busy: Status = {
  usesMessages: true,
  kinds: [
    {
      ...kind,
      id: 'inbox/kitchen/orders',
      type: 'consumer',
      name: 'kitchen',
      group: 'kitchen',
      topic: 'orders',
      counts: { queued: exactly(3) },
    },
    {
      ...kind,
      id: 'work/mail',
      type: 'job',
      name: 'mail',
      processes: 0,
      limits: { concurrencyPerWorker: 10, rate: { limit: 5, perMs: 1_000 } },
      counts: { queued: exactly(2), completed: { value: 10_000, isCapped: true } },
      recent: { handled: [100, 20], retried: [4, 0], failed: [0, 3] },
    },
    {
      ...kind,
      id: 'work/trip',
      type: 'saga',
      name: 'trip',
      counts: { queued: exactly(5), stuck: exactly(1) },
    },
  ],
  lags: [
    {
      kind: 'work',
      name: 'trip',
      topic: null,
      subject: 'saga "trip"',
      lagMs: 65_000,
      why: 'It is due',
      isFailing: false,
      messages: null,
      workId: 't1',
    },
  ],
  outboxes: [
    {
      name: 'default',
      ready: exactly(11),
      blocked: exactly(1),
      delayed: exactly(2),
      oldestAgeMs: 61_000,
      failing: 1,
    },
  ],
  queueGroups: [{ topic: 'order.placed', group: 'kitchen', backlog: 3, oldestAgeMs: 5_000 }],
  retried: [{ scope: 'inbox/kitchen', messages: 1, maxAttempts: 4 }],
  parked: [],
  leases: [1n, 2n, 3n, 4n].map((epoch) => ({
    scope: 'outbox/default',
    name: `${epoch}`,
    owner: 'host-1',
    epoch,
    running: true,
    leftMs: 3_000,
  })),
  failures: [
    {
      kind: 'dead-letters',
      type: null,
      name: 'order.placed',
      cause: '3fa2c19b70',
      reason: 'too large',
      isStuck: false,
      count: { value: 2, isCapped: false },
      oldestAgeMs: 90_000,
    },
  ],
  blockers: [],
  paused: [],
  pausedSchedules: [],
  twoPhase: [{ log: 'default', open: 1, lost: 0, oldestAgeMs: 4_000 }],
  prepared: { count: 2, oldestAgeMs: 61_000 },
  unattended: [
    {
      kind: 'topic',
      level: 'warning',
      subject: 'topic "x"',
      found: '1 message waits',
      advice: 'read it',
      oldestAgeMs: 70_000,
    },
    {
      kind: 'empty-topic',
      level: 'note',
      subject: 'consumer "g" of topic "y"',
      found: 'nothing comes',
      advice: '',
      oldestAgeMs: undefined,
    },
  ],
  work: {
    inFlight: 7,
    isCapped: false,
    stuck: 1,
    oldestAgeMs: 90_000,
    unattended: 2,
    overdue: 1,
    withoutWorker: ['mail', 'trip'],
    stepMs: { p50: 4, p95: 20 },
    stuckWork: [],
  },
}

describe('status', () => {
  it('prints the kinds in one table if the terminal is wide enough', () => {
    const tables = (columns: number) =>
      printStatus(busy, { columns }).filter((line) => /^work {2}/.test(line))
    expect([80, 200].map((columns) => tables(columns).length)).toEqual([2, 1])
  })

  it('shows failures and warnings first, and then the pending work', () => {
    expect(
      printStatus(busy, {
        rates: { publishedPerSecond: 12.5, relayedPerSecond: 10, overMs: 2_000 },
        withLeases: true,
      }).join('\n'),
    ).toBe(`\
FAILED: 2 dead letters of "order.placed", the oldest 90 s old
  too large
  once fixed, run: holdfast retry --cause 3fa2c19b70

LAG: saga "trip" is behind by 65 s
  It is due
  details: holdfast sagas show t1

WARNING: 1 message waits; read it
WARNING: no worker runs the job "mail": start a worker that includes it
WARNING: the saga "trip" has overdue work; check that its workers have free capacity

work                     queued  stuck  completed   lag  workers
consumer kitchen/orders       3      -          -     -        1
job mail                      2      -     10000+     -        0
saga trip                     5      1          -  65 s        1

work      last 30 min                    limits
job mail  120 done, 4 retried, 3 failed  10 per worker, 5 per 1.0 s

outbox   backlog  lag   failing  later
default  12       61 s  1        2

published 12.5/s, sent 10/s, over 2.0 s

retried by     messages  max attempts
inbox/kitchen  1         4

two-phase log  open decisions  oldest
default        1               4.0 s

prepared transactions: 2, the oldest for 61 s

median saga step: 4 ms (95th percentile: 20 ms)

lease scope     holder  names     epoch   left
outbox/default  host-1  4 leases  1 to 4  3.0 s`)
  })

  it('shows an idle store', () => {
    expect(printStatus(quiet)).toEqual(['OK: nothing needs attention', '', 'outbox: empty'])
  })

  it.each([
    [busy, { maxLagMs: 60_000, maxDead: undefined, maxStuck: 4 }, ['saga "trip" lags by 65 s']],
    [busy, { maxLagMs: 70_000, maxDead: 2, maxStuck: undefined }, []],
    [
      busy,
      { maxLagMs: undefined, maxDead: 1, maxStuck: undefined },
      ['2 failed or stuck, and the limit is 1'],
    ],
    [busy, { maxLagMs: undefined, maxDead: undefined, maxStuck: 3 }, ['work: 1 stuck, 3 without a worker']],
    [quiet, { maxLagMs: 0, maxDead: 0, maxStuck: 0 }, []],
  ])('reports a limit only if it is exceeded', (status, bounds, problems) => {
    expect(exceededLimits(status, bounds)).toEqual(problems)
  })

  it('computes the relay rate while the backlog grows', () => {
    const before = { last: 100, waiting: 10, atMs: 1_000 }
    const after = { last: 160, waiting: 30, atMs: 3_000 }
    expect(ratesBetween(before, after)).toEqual({
      publishedPerSecond: 30,
      relayedPerSecond: 20,
      overMs: 2_000,
    })
  })

  const topic = (name: string, published: number, ...groups: string[]) => ({
    topic: name,
    published,
    messages: published,
    oldest: 0,
    groups,
  })

  it.each([
    ['a topic that a group reads', [topic('order.placed', 3, 'billing')], []],
    ['a topic without messages and groups', [topic('order.placed', 0)], []],
    ['an empty topic with one group', [topic('order.placed', 0, 'billing')], ['empty-topic note']],
    [
      'an empty topic with two groups',
      [topic('order.placed', 0, 'billing', 'mail')],
      ['empty-topic note', 'empty-topic note'],
    ],
    ['an unread topic', [topic('order.placed', 3)], ['topic warning']],
    [
      'a misspelled topic',
      [topic('order.placed', 3), topic('orders.placed', 0, 'billing')],
      ['topic warning', 'empty-topic warning'],
    ],
  ])('assigns the right warning level to %s', (_, topics, expected) => {
    expect(judgeTopics(topics).map(({ kind, level }) => `${kind} ${level}`)).toEqual(expected)
  })

  it.each([
    ['order.placed', 'orders.placed', true],
    ['order.placed', 'Order_Placed', true],
    ['order.placed', 'order.palced', true],
    ['order.placed', 'order.paid', false],
    ['order.placed.v1', 'order.placed.v2', false],
    ['a', 'b', true],
  ])('decides whether the topic names %s and %s are similar enough to suggest a typo', (a, b, expected) => {
    expect(isSimilar(a, b)).toBe(expected)
  })
})
