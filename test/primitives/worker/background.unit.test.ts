import { beforeEach, describe, expect, it } from 'vitest'
import type { Log } from '../../../src/core/diagnostics/log.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import { aborted } from '../../../src/core/time/abort.ts'
import {
  type Background,
  BackgroundPart,
  background,
  type Life,
} from '../../../src/primitives/worker/background.ts'
import { every } from '../../../src/primitives/worker/every.ts'
import { backgroundGroup } from '../../../src/primitives/worker/group.ts'
import { ManualClock } from './manual-clock.ts'

let clock: ManualClock
let lines: [level: string, message: string, fields: unknown][]
beforeEach(() => {
  clock = new ManualClock()
  lines = []
})
const log = Object.fromEntries(
  ['debug', 'info', 'warn', 'error'].map((level) => [
    level,
    (message: string, fields: unknown) => void lines.push([level, message, fields]),
  ]),
) as unknown as Log
const UNAVAILABLE = new HoldfastError('STORE_UNAVAILABLE', { reason: 'PostgreSQL could not be reached' })

const about = () => ({ name: 'relay', fields: { outbox: 'a' }, clock, log, drainTimeoutMs: 5_000 })
const start = (run: (life: Life) => Promise<void>): Background => background(about(), run)
const create = (run: (life: Life) => Promise<void>): Background => new BackgroundPart(about(), run)
const untilStopped = (life: Life): Promise<void> =>
  new Promise((resolve) => life.stopping.addEventListener('abort', () => resolve()))
const isSettled = (promise: Promise<unknown>): Promise<boolean> =>
  Promise.race([
    promise.then(
      () => true,
      () => true,
    ),
    new Promise<boolean>((r) => setImmediate(r, false)),
  ])

describe('a background task, such as a relay', () => {
  it('starts when its database becomes available, and logs periodic warnings until then', async () => {
    let isAvailable = false
    const part = start(async (life) => {
      if (!isAvailable) throw UNAVAILABLE
      life.started()
      await untilStopped(life)
    })
    await clock.pass(100_000)
    expect(part.health()).toMatchObject({
      state: 'starting',
      lastError: expect.stringContaining('STORE_UNAVAILABLE'),
    })
    expect(await isSettled(part.ready)).toBe(false)
    const warnings = lines.filter(([level]) => level === 'warn')
    expect(warnings.length).toBeGreaterThanOrEqual(3)
    expect(warnings.length).toBeLessThanOrEqual(5)
    expect(warnings[0]).toEqual([
      'warn',
      'could not run the relay; retrying',
      { outbox: 'a', failures: 1, error: UNAVAILABLE, isRetried: true },
    ])
    isAvailable = true
    await clock.pass(6_000)
    await part.ready
    expect(part.health().state).toBe('working')
    await part.stop()
    await part.done
    expect(part.health().state).toBe('stopped')
  })

  it('logs a permanent error and fails with it', async () => {
    const closed = new HoldfastError('STORE_CLOSED', undefined)
    const part = start(async () => {
      throw closed
    })
    await expect(part.done).rejects.toBe(closed)
    await expect(part.ready).rejects.toBe(closed)
    expect(part.health()).toMatchObject({ state: 'failed', lastError: 'STORE_CLOSED: the store is closed' })
    expect(lines).toEqual([
      ['error', expect.stringContaining('the relay has ended'), { outbox: 'a', error: closed }],
    ])
    await part.stop()
  })

  it('reports `waiting` while one of its operations keeps failing, and `working` once that operation succeeds', async () => {
    let reading!: ReturnType<Life['activity']>
    let renewing!: ReturnType<Life['activity']>
    const part = start(async (life) => {
      reading = life.activity('read the outbox')
      renewing = life.activity('renew leases')
      life.started()
      await untilStopped(life)
    })
    await part.ready
    reading.failed(UNAVAILABLE)
    renewing.succeeded()
    expect(part.health().state).toBe('waiting')
    reading.succeeded()
    expect(part.health().state).toBe('working')
    expect(lines.map(([level, message]) => [level, message])).toEqual([
      ['info', 'the relay has started'],
      ['warn', 'could not read the outbox; retrying'],
      ['info', 'recovered: now able to read the outbox'],
    ])
    await part.stop()
  })

  it('logs one warning if the same operation fails for several partitions, and recovers once each has succeeded or ended', async () => {
    let partitions!: ReturnType<Life['activity']>[]
    const part = start(async (life) => {
      partitions = [0, 1, 2].map(() => life.activity('read a partition'))
      life.started()
      await untilStopped(life)
    })
    await part.ready
    for (const [partition, activity] of partitions.entries()) activity.failed(UNAVAILABLE, { partition })
    partitions[0]?.succeeded()
    partitions[1]?.ended()
    expect(part.health().state).toBe('waiting')
    expect(lines.slice(1)).toEqual([
      [
        'warn',
        'could not read a partition; retrying',
        { outbox: 'a', partition: 0, failures: 1, error: UNAVAILABLE, isRetried: true },
      ],
    ])
    partitions[2]?.succeeded()
    expect(part.health().state).toBe('working')
    expect(lines.at(-1)?.slice(0, 2)).toEqual(['info', 'recovered: now able to read a partition'])
    await part.stop()
  })

  it('waits for the work in flight, and aborts it after drainTimeoutMs', async () => {
    const events: string[] = []
    const part = start(async (life) => {
      await untilStopped(life)
      events.push('stopping')
      await new Promise<void>((resolve) => life.aborting.addEventListener('abort', () => resolve()))
      events.push('aborting')
    })
    const stopped = part.stop({ drainTimeoutMs: 1_000 })
    await clock.pass(999)
    expect(events).toEqual(['stopping'])
    await clock.pass(1)
    await stopped
    expect(events).toEqual(['stopping', 'aborting'])
  })

  it('does nothing before `start`, and can be stopped without a start', async () => {
    let runs = 0
    const run = async (life: Life): Promise<void> => {
      runs++
      await untilStopped(life)
    }
    const [part, unused] = [create(run), create(run)]
    await clock.pass(1_000)
    expect(runs).toBe(0)
    part.start()
    part.start()
    expect(runs).toBe(1)
    await Promise.all([part.stop(), unused.stop()])
    unused.start()
    expect(runs).toBe(1)
  })

  it.each([Object.create(null), undefined])('survives and reports a thrown %o', async (thrown) => {
    let runs = 0
    const part = start(async (life) => {
      if (++runs === 1) throw thrown
      life.started()
      await untilStopped(life)
    })
    await clock.pass(1_000)
    expect(part.health()).toMatchObject({ state: 'working', lastError: expect.any(String) })
    await part.stop()
  })

  it('reports `working` after a restart, even if an operation was failing before the restart', async () => {
    let runs = 0
    const part = start(async (life) => {
      life.started()
      if (++runs > 1) return untilStopped(life)
      life.activity('read the outbox').failed(UNAVAILABLE)
      throw UNAVAILABLE
    })
    await clock.pass(1_000)
    expect(part.health().state).toBe('working')
    await part.stop()
  })

  it('does not become ready just because a failing operation ends during shutdown', async () => {
    const part = start(async (life) => {
      const reading = life.activity('read a partition')
      reading.failed(UNAVAILABLE)
      life.started()
      await untilStopped(life)
      reading.ended()
    })
    await part.stop()
    await expect(part.ready).rejects.toMatchObject({ name: 'AbortError' })
    expect(part.health().lastSuccess).toBeUndefined()
  })

  it('limits the log lines of intermittent failures', async () => {
    let calls = 0
    const part = start((life) =>
      every(life, { name: 'read the outbox', intervalMs: 100 }, async () => {
        if (++calls % 2 === 1) throw UNAVAILABLE
      }),
    )
    await clock.pass(45_000)
    expect(lines.map(([level]) => level)).toEqual(Array(6).fill(['warn', 'info']).flat())
    await part.stop()
  })

  it.each([
    ['alone', (part: Background) => part],
    ['in a group', (part: Background) => backgroundGroup({ part })],
  ])('shortens the drain timeout if stop is called again (%s)', async (_how, wrap) => {
    const part = wrap(start((life) => aborted(life.aborting)))
    const first = part.stop({ drainTimeoutMs: 60_000 })
    void part.stop({ drainTimeoutMs: 100 })
    await clock.pass(100)
    expect(await isSettled(first)).toBe(true)
  })

  it('rejects a negative drainTimeoutMs', () => {
    const part = start(untilStopped)
    expect(() => part.stop({ drainTimeoutMs: -1 })).toThrow(
      /^stop: drainTimeoutMs must be a number of milliseconds/,
    )
    return part.stop()
  })
})

describe('periodic work', () => {
  it('runs again immediately while work remains, then waits for its interval', async () => {
    const calls: number[] = []
    const part = start((life) =>
      every(life, { name: 'delete old rows', intervalMs: 1_000 }, async () => {
        calls.push(clock.monotonic())
        return calls.length % 3 === 0 ? undefined : 'more'
      }),
    )
    await clock.pass(1_500)
    expect(calls).toEqual([0, 0, 0, 1_000, 1_000, 1_000])
    await part.stop()
  })

  it('recovers within seconds after a long outage, even with a long interval', async () => {
    const part = start((life) => {
      life.started()
      return every(life, { name: 'delete old rows', intervalMs: 600_000 }, async () => {
        if (clock.monotonic() < 900_000) throw UNAVAILABLE
      })
    })
    await clock.pass(905_000)
    expect(part.health().state).toBe('working')
    await part.stop()
  })

  it('retries sooner than its interval after a failure', async () => {
    let calls = 0
    const part = start((life) =>
      every(life, { name: 'delete old rows', intervalMs: 60_000 }, async () => {
        if (++calls < 3) throw UNAVAILABLE
      }),
    )
    await clock.pass(1_000)
    expect(calls).toBe(3)
    await part.stop()
  })
})

describe('a group of background tasks', () => {
  const part = (state: { run: (life: Life) => Promise<void> }): Background =>
    create((life) => state.run(life))

  it('starts all tasks, reports the worst of their states, and stops them in reverse order', async () => {
    const stops: string[] = []
    const run = (name: string) => async (life: Life) => {
      if (name !== 'late') life.started()
      await untilStopped(life)
      stops.push(name)
    }
    const group = backgroundGroup({
      relay: part({ run: run('relay') }),
      consumer: part({ run: run('late') }),
    })
    expect(group.health().state).toBe('starting')
    group.start()
    await clock.pass(10)
    expect(group.health()).toMatchObject({
      state: 'starting',
      parts: { relay: { state: 'working' }, consumer: { state: 'starting' } },
    })
    expect(await isSettled(group.ready)).toBe(false)
    await group.stop()
    expect(stops).toEqual(['late', 'relay'])
    expect(group.health().state).toBe('stopped')
  })

  it('can still be stopped after stop was called with invalid options', async () => {
    const group = backgroundGroup({ relay: start(untilStopped) })
    await expect(group.stop({ drainTimeoutMs: -1 })).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
    await group.stop()
    expect(group.health().state).toBe('stopped')
  })

  it('stops the other tasks if one task fails to stop', async () => {
    const relay = start(untilStopped)
    const own = Object.assign(start(untilStopped), { stop: () => Promise.reject(UNAVAILABLE) })
    await expect(backgroundGroup({ relay, own }).stop()).rejects.toBe(UNAVAILABLE)
    expect(relay.health().state).toBe('stopped')
  })

  it('has failed if one task has failed', async () => {
    const closed = new HoldfastError('STORE_CLOSED', undefined)
    const fail = async () => {
      throw closed
    }
    const group = backgroundGroup({ relay: part({ run: untilStopped }), consumer: part({ run: fail }) })
    group.start()
    await expect(group.done).rejects.toBe(closed)
    expect(group.health().state).toBe('failed')
    await group.stop()
  })
})
