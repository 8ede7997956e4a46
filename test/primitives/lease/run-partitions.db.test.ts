import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { LONG_TTL_MS } from '#support/leases'
import type { StoreAt } from '#support/store-at'
import { freshStore } from '#support/stores'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { type Log, silentLog } from '../../../src/core/diagnostics/log.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import { systemClock } from '../../../src/core/time/clock.ts'
import type { HeldLease } from '../../../src/primitives/lease/held-lease.ts'
import { listLeases } from '../../../src/primitives/lease/list.ts'
import { type RunPartitionsOptions, runPartitions } from '../../../src/primitives/lease/run-partitions.ts'
import { type Background, background } from '../../../src/primitives/worker/background.ts'
import { runTogether } from '../../../src/primitives/worker/run-together.ts'
import type { Store } from '../../../src/store/store.ts'

const names = ['0', '1', '2', '3']
let opened: StoreAt
let store: Store
let parts: Background[]
beforeEach(async () => {
  opened = await freshStore('sqlite')
  store = opened.store
  parts = []
})
afterEach(async () => {
  await Promise.all(parts.map((part) => part.stop()))
  await opened[Symbol.asyncDispose]()
})

interface Worked {
  readonly lease: HeldLease
  drains: number
}

function work(
  owner: string,
  worked: Worked[],
  more: Partial<RunPartitionsOptions> = {},
  log: Log = silentLog,
) {
  const part = background(
    { name: 'test part', clock: systemClock, log, drainTimeoutMs: LONG_WAIT_MS },
    (life) =>
      runPartitions(life, store, {
        scope: 'partitions',
        names,
        owner,
        ttlMs: LONG_TTL_MS,
        pollIntervalMs: 50,
        drainTimeoutMs: LONG_WAIT_MS / 2,
        open(lease) {
          const one = { lease, drains: 0 }
          worked.push(one)
          return {
            async drain() {
              one.drains++
            },
          }
        },
        ...more,
      }),
  )
  parts.push(part)
  return part
}

const held = (worked: readonly Worked[]): string[] =>
  worked.flatMap(({ lease }) => (lease.isHeld() ? [lease.name] : [])).sort()

describe('runPartitions', () => {
  it('drains a partition before handing it over, and releases all partitions on stop', async () => {
    const [a, b]: [Worked[], Worked[]] = [[], []]
    const first = work('a', a)
    await until(() => held(a).length === 4, { what: 'the first member to hold all' })
    work('b', b)
    await until(() => held(a).length === 2 && held(b).length === 2, { what: 'fair shares' })
    expect([...held(a), ...held(b)].sort()).toEqual(names)
    expect(a.filter(({ lease }) => !lease.isHeld()).every(({ drains }) => drains > 0)).toBe(true)
    await first.stop()
    expect(a.every(({ drains }) => drains > 0)).toBe(true)
    await until(() => held(b).length === 4, { what: 'the second member to hold all' })
  })

  it('returns only after the work on each partition has ended', async () => {
    let running = 0
    const part = work('a', [], {
      open(lease) {
        running++
        const ended = new Promise<void>((resolve) => {
          lease.signal.addEventListener('abort', () =>
            setTimeout(() => {
              running--
              resolve()
            }, 30),
          )
        })
        return { drain: () => ended }
      },
    })
    await until(() => running === 4, { what: 'all partitions' })
    await part.stop({ drainTimeoutMs: 0 })
    expect(running).toBe(0)
    expect((await listLeases(store, { scope: 'partitions' })).filter((lease) => lease.running)).toEqual([])
  })
})

describe('runTogether', () => {
  it('ends all tasks if one fails, and throws its error after the others have ended', async () => {
    const error = new HoldfastError('CONFIG_INVALID', { subject: 'test', problems: ['cannot work'] })
    let ended = false
    const part = background(
      { name: 'test part', clock: systemClock, log: silentLog, drainTimeoutMs: 0 },
      (life) =>
        runTogether(
          life,
          async ({ stopping, clock }) => {
            await clock.sleep(60_000, stopping).catch(() => {})
            ended = true
          },
          async () => {
            throw error
          },
        ),
    )
    await expect(part.done).rejects.toBe(error)
    expect(ended).toBe(true)
    expect(part.health().state).toBe('failed')
  })
})
