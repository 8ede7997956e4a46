import { describe, expect, it, onTestFinished } from 'vitest'
import { systemClock } from '../../src/core/time/clock.ts'
import { expiryOf } from '../../src/store/engine/deadline.ts'
import { PrioritySemaphore } from '../../src/store/priority-semaphore.ts'
import { type Counts, type Scenario, simulate, spread } from './queue-simulation.ts'

/** Adds named waiters and records the order in which they are admitted. */
function queue(semaphore: PrioritySemaphore): {
  add(name: string, urgent?: boolean, signal?: AbortSignal): void
  admitted: string[]
} {
  const admitted: string[] = []
  return {
    add: (name, urgent = false, signal) =>
      void semaphore.enter(signal && expiryOf(signal), { urgent }).then(
        (leave) => {
          admitted.push(name)
          leave()
        },
        () => {},
      ),
    admitted,
  }
}

describe('PrioritySemaphore', () => {
  it('admits high-priority waiters first, and otherwise keeps the order of arrival', async () => {
    const semaphore = new PrioritySemaphore()
    const leave = await semaphore.enter()
    const waiting = queue(semaphore)
    for (const [name, urgent] of [
      ['a', false],
      ['U', true],
      ['b', false],
      ['V', true],
    ] as const)
      waiting.add(name, urgent)
    await Promise.resolve()
    leave()
    await semaphore.enter()
    expect(waiting.admitted).toEqual(['U', 'V', 'a', 'b'])
  })

  it('removes aborted waiters and keeps the order of the others', async () => {
    const semaphore = new PrioritySemaphore()
    const leave = await semaphore.enter()
    const waiting = queue(semaphore)
    const [urgent, usual] = [new AbortController(), new AbortController()]
    waiting.add('U', true, urgent.signal)
    waiting.add('a')
    waiting.add('b', false, usual.signal)
    waiting.add('V', true)
    await Promise.resolve()
    urgent.abort()
    usual.abort()
    waiting.add('W', true)
    await Promise.resolve()
    leave()
    await semaphore.enter()
    expect(waiting.admitted).toEqual(['V', 'W', 'a'])
  })

  it('releases a permit only once if its release function is called twice', async () => {
    const semaphore = new PrioritySemaphore()
    const leave = await semaphore.enter()
    leave()
    leave()
    expect(semaphore.tryEnter()).toBeTypeOf('function')
    expect(semaphore.tryEnter()).toBeUndefined()
  })
})

/** Replaces the time that the semaphore reads. Returns a function that sets it. */
function fakeClock(): (ms: number) => void {
  let nowMs = 0
  const { monotonic } = systemClock
  systemClock.monotonic = () => nowMs
  onTestFinished(() => {
    systemClock.monotonic = monotonic
  })
  return (ms) => {
    nowMs = ms
  }
}

/**
 * Plays steps on a semaphore with one permit, which is taken at first, and returns the order of admission. At the
 * given second, `+a` arrives, `-a` expires, and `next` releases the permit. Capital letters are urgent, and `z` has no expiry.
 */
async function play(steps: string): Promise<string> {
  const setTime = fakeClock()
  const semaphore = new PrioritySemaphore()
  const callers = new Map<string, AbortController>()
  let leave = await semaphore.enter()
  let admitted = ''
  for (const step of steps.split(' ')) {
    const name = step.slice(1)
    if (step === 'next') leave()
    else if (step.startsWith('-')) callers.get(name)?.abort()
    else if (step.startsWith('+')) {
      const caller = new AbortController()
      callers.set(name, caller)
      const expiry = name === 'z' ? undefined : expiryOf(caller.signal)
      semaphore.enter(expiry, { urgent: name < 'a' }).then(
        (given) => {
          admitted += name
          leave = given
        },
        () => {},
      )
    } else setTime(1_000 * Number(step))
    await new Promise(setImmediate)
  }
  return admitted
}

describe('PrioritySemaphore under overload', () => {
  /** Two callers expire with their permits, at an age of 30 s. `b` has then waited for 29 s, and `c` for 10 s. */
  const OVERLOAD = '+x +y 1 +b 20 +c 29.9 next 30 -x next -y'

  it.each([
    ['nobody expires', '+a 1 +b 29 +c next next next', 'abc'],
    ['callers expire only in the queue', '+x +y 1 +b 20 +c 30 -x -y next next', 'bc'],
    ['only one caller expires with its permit', '+x 1 +b 20 +c 29.9 next 30 -x next next', 'xbc'],
    ['callers expire after they have left', '+x +y +z 1 +b 20 +c 29.9 next next next 30 -x -y next', 'xyzb'],
    ['urgent callers expire', '+U +V 1 +b 20 +c 29.9 next 30 -U next -V next next', 'UVbc'],
  ])('keeps the order of arrival if %s', async (_, steps, admitted) => {
    expect(await play(steps)).toBe(admitted)
  })

  it.each([
    ['passes over waiters that would expire next', '+d next next next', 'cdb'],
    ['admits the newest waiter if all would expire next', '-b -c +d 30.5 +e 59.9 next next', 'ed'],
    ['passes over a waiter whose timer is late', '32 next', 'c'],
    ['admits urgent waiters first', '+U next next', 'Uc'],
    ['keeps the rule after a quick abort', 'next +d next +e 30.1 -d next', 'cde'],
    ['restores the place of a waiter with a longer timeout', '36 next', 'b'],
    ['lets no waiter without an expiry overtake', '-c +z next next', 'bz'],
  ])('%s', async (_, steps, admitted) => {
    expect(await play(`${OVERLOAD} ${steps}`)).toBe(`xy${admitted}`)
  })

  it('applies two timeouts at once', async () => {
    // `c` expires at an age of 10 s, so `d` is passed over as well as `b`.
    const steps = '+x +y 1 +b 20 +c 20.1 +d 25 +e 29.9 next 30 -x next -y next -c next'
    expect(await play(steps)).toBe('xyce')
  })

  it('returns to the oldest waiter after 16 successes', async () => {
    const others = [...'defghijklmnopqrs']
    const steps = `${OVERLOAD} ${others.map((name) => `+${name}`).join(' ')}${' next'.repeat(18)}`
    expect(await play(steps)).toBe('xycdefghijklmnopqrbs')
  })
})

describe('PrioritySemaphore compared with the order of arrival', () => {
  const committed = (groups: Counts[]) => groups.reduce((sum, group) => sum + group.committed, 0)
  /** Serves 100 calls a second. */
  const pool = { permits: 1, workMs: 10, durationMs: 2_000 }

  it.each<[string, Scenario]>([
    ['twice the capacity', { ...pool, callers: [{ perSecond: 200, timeoutMs: 80 }] }],
    ['ten times the capacity', { ...pool, callers: [{ perSecond: 1_000, timeoutMs: 80 }] }],
    ['work that takes most of the timeout', { ...pool, callers: [{ perSecond: 400, timeoutMs: 18 }] }],
    [
      'timeouts that differ by half',
      { ...pool, callers: [{ perSecond: 400, timeoutMs: (call) => (call % 2 === 0 ? 41 : 80) }] },
    ],
    [
      'timeouts that differ tenfold',
      { ...pool, callers: [{ perSecond: 600, timeoutMs: (call) => (call % 2 === 0 ? 20 : 200) }] },
    ],
    [
      'callers that hang up at once',
      { ...pool, callers: [{ perSecond: 300, timeoutMs: (call) => (call % 3 === 0 ? 1 : 80) }] },
    ],
    [
      'millisecond transactions, slow rollbacks and a queue of thousands',
      {
        ...pool,
        workMs: 2,
        rollbackMs: 30,
        durationMs: 8_000,
        callers: [{ perSecond: 1_000, timeoutMs: 2_000 }],
      },
    ],
  ])('keeps working at nine tenths of its capacity with %s', async (_, scenario) => {
    const capacity = scenario.durationMs / scenario.workMs
    expect(committed(await simulate(scenario, 'arrival'))).toBeLessThan(0.6 * capacity)
    expect(committed(await simulate(scenario, 'adaptive'))).toBeGreaterThan(0.9 * capacity)
  })

  const stalled = {
    permits: 3,
    workMs: 100,
    durationMs: 24_000,
    callers: [{ perSecond: 10, timeoutMs: 16_000 }],
  }

  it.each<[string, Scenario]>([
    ['a stall just below the timeout', { ...stalled, stallMs: 15_500 }],
    [
      'clients that hang up at random',
      {
        ...pool,
        durationMs: 4_000,
        callers: [
          { perSecond: 40, timeoutMs: 800, fromMs: 2_000 },
          { perSecond: 260, timeoutMs: (call) => 10 + 770 * spread(call) },
        ],
      },
    ],
    [
      'a flood of short timeouts',
      {
        ...pool,
        callers: [
          { perSecond: 50, timeoutMs: 600 },
          { perSecond: 150, timeoutMs: 40 },
        ],
      },
    ],
    [
      'a fixed number of callers near their timeout, of which one aborts',
      {
        ...pool,
        durationMs: 10_000,
        callers: [
          { count: 90, timeoutMs: 1_000 },
          { count: 1, timeoutMs: 895, fromMs: 2_000, untilMs: 2_001 },
        ],
      },
    ],
  ])('fails no patient caller, like the order of arrival, with %s', async (_, scenario) => {
    for (const order of ['arrival', 'adaptive'] as const) {
      const [patient] = await simulate(scenario, order)
      expect(patient, order).toMatchObject({ failed: 0 })
    }
  })

  it('fails at most a sixteenth of the queue more after a stall just above the timeout', async () => {
    const scenario = { ...stalled, stallMs: 16_500 }
    const [inOrder] = await simulate(scenario, 'arrival')
    const [adaptive] = await simulate(scenario, 'adaptive')
    expect(inOrder?.failed).toBe(7)
    expect(adaptive?.failed).toBeLessThanOrEqual(7 + 160 / 16)
  })
})
