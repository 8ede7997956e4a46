/** Tests the barrier against duplicated, reordered and stale calls, on SQLite and PostgreSQL. */

import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import type { StoreAt } from '#support/store-at'
import { inThisRun } from '#support/stores'
import { createCleanup } from '../../src/admin/cleanup.ts'
import { failpoints } from '../../src/api/testing/index.ts'
import { HoldfastError } from '../../src/core/errors/errors.ts'
import { checkStepCall } from '../../src/participant/call-options.ts'
import { createParticipant, type Participant } from '../../src/participant/participant.ts'
import type { StepCall } from '../../src/participant/step.ts'
import { sql } from '../../src/store/sql/sql.ts'
import type { Store } from '../../src/store/store.ts'
import { applied, apply, stores } from '../messaging/inbox/stores.ts'

const call = (phase: StepCall['phase'], over: Partial<StepCall> = {}): StepCall => ({
  saga: 'order-1',
  step: 'charge',
  phase,
  epoch: 1n,
  ...over,
})

/** Runs a step that inserts one row with `note`. */
const step = (p: Participant, c: StepCall, note = `${c.step} ${c.phase}`) =>
  p.transaction(c, async (tx) => {
    await tx.execute(apply(c.saga, note))
    return { note }
  })

const rows = (store: Store) =>
  store.query<{ phase: string; result: string | null }>(
    "select phase, result from holdfast_idempotency_record where phase <> '' order by phase",
  )

/** Opens one store that all tests share, and empties it before each test. */
function useStore(open: () => Promise<StoreAt>): { readonly store: Store } {
  let opened: StoreAt
  beforeAll(async () => {
    opened = await open()
  })
  beforeEach(async () => {
    await opened.store.execute('delete from holdfast_idempotency_record')
    await opened.store.execute('delete from applied')
  })
  afterAll(() => opened[Symbol.asyncDispose]())
  return {
    get store() {
      return opened.store
    },
  }
}

describe.each(inThisRun(stores))("a participant's barrier on $name", ({ open }) => {
  const opened = useStore(open)

  it('does not start the work if the call is aborted while it passes the barrier', async () => {
    const abort = new AbortController()
    failpoints.arm('participant.recorded', () => abort.abort(new Error('lost the race')), { times: 1 })
    let starts = 0
    const participant = createParticipant(opened.store, 'payment')
    const ended = participant.transaction(call('do'), async () => ++starts, { signal: abort.signal })
    await expect(ended).rejects.toThrow('lost the race')
    expect(await rows(opened.store)).toEqual([])
    expect(starts).toBe(0)
  })

  it('throws instead of skipping the compensation of an applied step whose record is gone', async () => {
    const p = createParticipant(opened.store, 'payment')
    await expect(step(p, call('compensate', { applied: true }))).rejects.toMatchObject({
      code: 'STEP_NOT_TRIED',
    })
    expect(await rows(opened.store)).toEqual([])
  })

  it('keeps a step recorded as done if its callback has ended the transaction itself', async () => {
    const p = createParticipant(opened.store, 'payment')
    const ended = new HoldfastError('TRANSACTION_ENDED', undefined)
    await opened.store.transaction((tx) =>
      expect(p.run(tx, call('do'), () => Promise.reject(ended))).rejects.toBe(ended),
    )
    expect(await step(p, call('do'))).toMatchObject({ kind: 'repeated' })
  })

  it('rejects a step whose compensation arrived first (null compensation)', async () => {
    const { store } = opened
    const p = createParticipant(store, 'default')
    expect(await step(p, call('compensate'))).toEqual({ kind: 'nothing', result: undefined })
    expect(await step(p, call('compensate'))).toMatchObject({ kind: 'repeated' })
    await expect(step(p, call('do'))).rejects.toMatchObject({
      code: 'STEP_COMPENSATED',
      outcome: 'not-applied',
    })
    expect(await applied(store)).toEqual([])
    expect((await rows(store)).map((r) => r.phase)).toEqual(['charge/compensate', 'charge/do'])
  })

  it('rejects a try that arrives after its cancel (hanging try)', async () => {
    const p = createParticipant(opened.store, 'default')
    await step(p, call('cancel'))
    await expect(step(p, call('try'))).rejects.toMatchObject({ code: 'STEP_COMPENSATED' })
    await expect(step(p, call('confirm'))).rejects.toMatchObject({ code: 'STEP_COMPENSATED' })
    expect(await applied(opened.store)).toEqual([])
  })

  it('runs forty concurrent do and compensate calls without duplicates or deadlocks', async () => {
    const p = createParticipant(opened.store, 'default')
    const phases = ['do', 'compensate', 'do', 'compensate'] as const
    const ended = await Promise.allSettled(
      Array.from({ length: 40 }, (_, i) => step(p, call(phases[i % 4] as 'do', { step: `s${i >> 2}` }))),
    )
    const codes = ended.flatMap((e) => (e.status === 'rejected' ? [e.reason.code] : []))
    expect(codes.filter((code) => code !== 'STEP_COMPENSATED')).toEqual([])
    const notes = await applied(opened.store)
    expect(notes.filter((note) => note.endsWith(' do')).length).toBe(
      notes.filter((note) => note.endsWith(' compensate')).length,
    )
    expect(new Set(notes).size).toBe(notes.length)
  })

  it('rethrows an error of the work, rolls back, and does not record the step as done', async () => {
    const { store } = opened
    const p = createParticipant(store, 'default')
    const failing = (error: Error) =>
      p.transaction(call('do'), async (tx) => {
        await tx.execute(apply('order-1', 'half'))
        throw error
      })
    await expect(failing(new Error('disk on fire'))).rejects.toThrow('disk on fire')
    expect([await applied(store), await rows(store)]).toEqual([[], []])

    await expect(failing(new HoldfastError('STEP_REFUSED', { reason: '' }))).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
    })
    const refusal = new HoldfastError('STEP_REFUSED', { reason: 'no_money', details: { short: 5 } })
    await expect(failing(refusal)).rejects.toBe(refusal)
    // The refusal is stored, so a duplicate is refused even though its work would succeed.
    await expect(step(p, call('do'))).rejects.toMatchObject({
      code: 'STEP_REFUSED',
      details: { reason: 'no_money', details: { short: 5 }, repeated: true },
    })
    expect(await step(p, call('compensate'))).toMatchObject({ kind: 'nothing' })
    expect(await applied(store)).toEqual([])
  })

  it('returns the result of a duplicate that succeeds before the refusal is stored', async () => {
    const p = createParticipant(opened.store, 'default')
    const outcome = await p
      .transaction(
        call('do'),
        async () => {
          throw new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
        },
        { retry: { maxAttempts: 1 } },
      )
      .catch((error: unknown) => error)
    expect(outcome).toMatchObject({ code: 'STEP_REFUSED' })
    // A duplicate succeeds after the rollback, but before the refusal is stored.
    const armed = failpoints.arm(
      'participant.refused',
      async () => void (await step(p, call('do', { saga: 'order-2' }))),
      { times: 1 },
    )
    const second = await p.transaction(call('do', { saga: 'order-2' }), async () => {
      throw new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
    })
    armed.disarm()
    expect(second).toEqual({ kind: 'repeated', result: { note: 'charge do' } })
    expect(await applied(opened.store)).toEqual(['charge do'])
  })

  it('does not store the refusal of a compensation', async () => {
    const p = createParticipant(opened.store, 'default')
    await step(p, call('do'))
    const refuse = p.transaction(call('compensate'), async () => {
      throw new HoldfastError('STEP_REFUSED', { reason: 'never' })
    })
    await expect(refuse).rejects.toMatchObject({ code: 'STEP_REFUSED' })
    expect(await step(p, call('compensate'))).toMatchObject({ kind: 'done' })
  })

  it('returns the stored result to duplicates and passes it to the compensation', async () => {
    const p = createParticipant(opened.store, 'default')
    const charge = () =>
      p.transaction(call('do'), async () => ({ id: 'pay-7', at: new Date(0), gone: undefined }))
    const stored = { id: 'pay-7', at: new Date(0) }
    expect(await charge()).toEqual({ kind: 'done', result: stored })
    expect(await charge()).toEqual({ kind: 'repeated', result: stored })
    let forward: unknown
    await p.transaction(call('compensate'), async (_tx, context) => {
      forward = context.forward
    })
    expect(forward).toEqual(stored)
    await p.transaction(call('do', { step: 'b' }), async () => {})
    await p.transaction(call('compensate', { step: 'b' }), async (_tx, context) => {
      forward = context.forward
    })
    expect(forward).toBeUndefined()
  })

  it.each([
    ['do', 'compensate'],
    ['try', 'confirm'],
    ['try', 'cancel'],
  ] as const)(
    'responds to a duplicate of each phase with its stored result: %s and %s',
    async (...phases) => {
      const p = createParticipant(opened.store, 'default')
      for (const phase of phases) {
        await step(p, call(phase), phase)
        expect(await step(p, call(phase), 'duplicate')).toEqual({ kind: 'repeated', result: { note: phase } })
      }
      expect((await applied(opened.store)).toSorted()).toEqual(phases.toSorted())
    },
  )

  it('rejects an older epoch at every step of the saga, even for a duplicate', async () => {
    const p = createParticipant(opened.store, 'default')
    await step(p, call('do', { epoch: 3n }))
    for (const late of [
      call('do', { epoch: 2n }),
      call('compensate', { epoch: 2n }),
      call('do', { step: 'b', epoch: 2n }),
    ]) {
      await expect(step(p, late)).rejects.toMatchObject({
        code: 'STALE_EPOCH',
        details: { presented: 2n, current: 3n },
      })
    }
    expect(await applied(opened.store)).toEqual(['charge do'])
    expect(await step(p, call('do', { epoch: 3n }))).toMatchObject({ kind: 'repeated' })
    expect(await step(p, call('do', { saga: 'order-2' }))).toMatchObject({ kind: 'done' })
  })

  it('rejects older epochs after advance() has raised the epoch without recording a step', async () => {
    const { store } = opened
    const p = createParticipant(store, 'default')
    await step(p, call('do', { epoch: 1n }))
    const before = await rows(store)
    await store.transaction((tx) => p.advance(tx, call('compensate', { epoch: 2n })))
    expect(await rows(store)).toEqual(before)
    await expect(step(p, call('compensate', { epoch: 1n }))).rejects.toMatchObject({ code: 'STALE_EPOCH' })
    const stale = store.transaction((tx) => p.advance(tx, call('compensate', { epoch: 1n })))
    await expect(stale).rejects.toMatchObject({
      code: 'STALE_EPOCH',
      details: { presented: 1n, current: 2n },
    })
    expect(await step(p, call('compensate', { epoch: 2n }))).toMatchObject({ kind: 'done' })
  })

  it('keeps participants in the same database independent', async () => {
    await step(createParticipant(opened.store, 'a'), call('compensate', { epoch: 9n }))
    expect(await step(createParticipant(opened.store, 'b'), call('do'))).toMatchObject({
      kind: 'done',
    })
  })

  it('commits or rolls back the step row with the transaction of the caller', async () => {
    const { store } = opened
    const p = createParticipant(store, 'default')
    const inside = (fail: boolean) =>
      store.transaction(async (tx) => {
        const outcome = await p.run(tx, call('do'), () => tx.execute(apply('order-1', 'inside')))
        if (fail) throw new Error('later')
        return outcome
      })
    await expect(inside(true)).rejects.toThrow('later')
    expect([await applied(store), await rows(store)]).toEqual([[], []])
    expect(await inside(false)).toEqual({ kind: 'done', result: 1 })
    expect(await inside(false)).toEqual({ kind: 'repeated', result: 1 })
    expect(await applied(store)).toEqual(['inside'])
  })

  it('does not record the step if the caller catches an error of the work and commits', async () => {
    const { store } = opened
    const p = createParticipant(store, 'default')
    await store.transaction(async (tx) => {
      await p.run(tx, call('do'), async () => Promise.reject(new Error('no'))).catch(() => {})
    })
    expect(await rows(store)).toEqual([])
  })

  it('rolls back if the result cannot be stored', async () => {
    const { store } = opened
    const p = createParticipant(store, 'default')
    const unreadable = { toJSON: () => JSON.parse('{') }
    for (const result of [unreadable, 'x'.repeat(1_000_001)]) {
      await expect(
        p.transaction(call('do'), async (tx) => {
          await tx.execute(apply('order-1', 'half'))
          return result
        }),
      ).rejects.toMatchObject({ code: 'PAYLOAD_INVALID' })
    }
    expect([await applied(store), await rows(store)]).toEqual([[], []])
  })

  it('accepts special characters in names and rejects invalid calls', async () => {
    const p = createParticipant(opened.store, 'default')
    const odd = call('do', { saga: `o'rder "1" ; -- \u6f22 \u{1f355}`, step: 'a/b\n' })
    expect(await step(p, odd)).toMatchObject({ kind: 'done' })
    expect(await step(p, odd)).toMatchObject({ kind: 'repeated' })
    for (const bad of [
      { saga: '' },
      { saga: 'x\0' },
      { saga: '\ud800' },
      { step: 'x'.repeat(151) },
      { epoch: -1n },
      { phase: 'redo' as 'do' },
    ]) {
      expect(() => checkStepCall('sagaHandler', call('do', bad))).toThrow(/^sagaHandler: /)
    }
  })

  async function prune(): Promise<number> {
    const count = async () => (await opened.store.read('select 1 from holdfast_idempotency_record')).length
    const before = await count()
    await createCleanup(opened.store).run()
    return before - (await count())
  }

  it('prunes a step only after retentionMs', async () => {
    const { store } = opened
    const p = createParticipant(store, 'default', 60_000)
    await step(p, call('do'))
    expect(await prune()).toBe(0)
    await store.execute(sql`update holdfast_idempotency_record set recorded_at_ms = recorded_at_ms - 61000`)
    expect(await prune()).toBe(2)
    expect(await step(p, call('do'))).toMatchObject({ kind: 'done' })
  })

  it("still rejects an old epoch of an active saga after the saga's old steps were pruned", async () => {
    const { store } = opened
    const p = createParticipant(store, 'default', 86_400_000)
    await step(p, call('do', { epoch: 5n }))
    await store.execute(
      sql`update holdfast_idempotency_record set recorded_at_ms = recorded_at_ms - 90000000`,
    )
    await step(p, call('do', { step: 'b', epoch: 5n }))
    expect(await prune()).toBe(1)
    await expect(step(p, call('do', { step: 'c', epoch: 4n }))).rejects.toMatchObject({ code: 'STALE_EPOCH' })
  })
})

describe("a participant's barrier on postgres", () => {
  const opened = useStore((stores[1] as (typeof stores)[number]).open)

  it('makes a stale attempt wait for a newer attempt, then rejects it', async () => {
    const p = createParticipant(opened.store, 'default')
    let go = (): void => {}
    const successor = p.transaction(call('do', { epoch: 2n }), async (tx) => {
      await tx.execute(apply('order-1', 'successor'))
      await new Promise<void>((resolve) => {
        go = resolve
      })
    })
    const { until } = await import('#support/wait')
    await until(
      async () =>
        (
          await opened.store.query(
            "select 1 from pg_stat_activity where state = 'idle in transaction' and datname = current_database()",
          )
        ).length > 0,
    )
    const zombie = step(p, call('do', { step: 'other', epoch: 1n }))
    const outcome = zombie.catch((error: unknown) => error)
    await until(
      async () =>
        (
          await opened.store.query(
            "select 1 from pg_stat_activity where wait_event_type = 'Lock' and datname = current_database()",
          )
        ).length > 0,
    )
    go()
    await successor
    expect(await outcome).toMatchObject({ code: 'STALE_EPOCH', details: { presented: 1n, current: 2n } })
    expect(await applied(opened.store)).toEqual(['successor'])
  })

  it.each(['repeatable-read', 'serializable'] as const)('runs duplicates once at %s', async (isolation) => {
    const p = createParticipant(opened.store, 'default')
    const copies = Array.from({ length: 6 }, () =>
      p.transaction(call('do'), (tx) => tx.execute(apply('order-1', 'once')), {
        isolation,
        retry: { maxAttempts: 51 },
      }),
    )
    const kinds = (await Promise.all(copies)).map((outcome) => outcome.kind)
    expect(kinds.sort()).toEqual(['done', ...Array(5).fill('repeated')])
    expect(await applied(opened.store)).toEqual(['once'])
  })
})
