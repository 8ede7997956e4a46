/** Tests invalid input and well-known pitfalls of saga implementations. */

import { sql } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { storeOf } from '#support/store-at'
import { inThisRun } from '#support/stores'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { createParticipant } from '../../../src/participant/participant.ts'
import { countWork } from '../operator/operate.ts'
import { effectsOf, quick, startWorker, stores } from '../stores.ts'

describe.each(inThisRun(stores))('pitfalls on $name', ({ open }) => {
  it('an input that cannot be stored is rejected before any effect', async () => {
    await using opened = await open()
    const { hf, store } = opened
    let ran = 0
    const bad = hf.saga('bad', async (s, _input: unknown) => s.step('a', () => (ran += 1)))
    await using _worker = await startWorker(hf, [bad])
    for (const input of [() => 1, { at: new URL('http://a') }, 'x'.repeat(5_000_000)]) {
      await expect(bad.start(hf, input)).rejects.toMatchObject({
        code: 'PAYLOAD_INVALID',
        outcome: 'not-applied',
      })
    }
    const [row] = await store.query<{ n: unknown }>(sql`select count(*) as n from ${store.table('work')}`)
    expect([Number(row?.n), ran]).toEqual([0, 0])
    expect(await bad.run(undefined)).toBe(1)
    expect(await bad.run('x'.repeat(900_000))).toBe(2)
  })

  it('a thrown value that is not an Error fails the saga with a readable message', async () => {
    await using opened = await open()
    const { hf } = opened
    const thrown: unknown[] = ['text', undefined, null, 42, { code: 7 }]
    const bad = hf.saga('bad', async (_s, i: number) => {
      throw thrown[i]
    })
    await using _worker = await startWorker(hf, [bad])
    for (let i = 0; i < thrown.length; i++) {
      await expect(bad.run(i)).rejects.toMatchObject({
        code: 'WORK_FAILED',
        message: expect.stringContaining('the thrown value is not an Error'),
      })
    }
  })

  it('ids may contain Unicode, quotes and slashes, but not NUL', async () => {
    await using opened = await open()
    const { hf } = opened
    const echo = hf.saga('echo', async (s) => s.transaction('t', async () => s.sagaId))
    await using _worker = await startWorker(hf, [echo])
    for (const id of ["o'brien", 'a/b/c', '注文 #1\n"x"', '💶', '%_\\']) {
      expect(await echo.run(undefined, { id })).toBe(id)
    }
    await expect(echo.start(hf, undefined, { id: 'a\0b' })).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
    })
    await expect(echo.start(hf, undefined, { id: 'x'.repeat(381) })).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
    })
  })

  it('a saga compensates even if its error message has characters that PostgreSQL cannot store', async () => {
    await using opened = await open()
    const { hf } = opened
    const bad = hf.saga('bad', async (s) => {
      await s.step(
        'a',
        () => {
          throw new Error('zero \0 and a lone \ud800')
        },
        { retry: { maxAttempts: 2, ...quick } },
      )
    })
    await using _worker = await startWorker(hf, [bad])
    await expect(bad.run(undefined)).rejects.toMatchObject({ code: 'WORK_FAILED' })
  })

  it('a step that arrives after its compensation is rejected', async () => {
    await using opened = await open()
    const { hf } = opened
    const { hf: other } = await opened.second()
    const gate = deferred<void>()
    const slow = hf.saga('slow', async (s) => {
      await s.step('mark', () => {}, {})
      await s.transaction(
        'book',
        async (tx) => tx.execute(sql`insert into effects (saga, what) values (${s.sagaId}, 'booked')`),
        {
          on: other,
          compensate: (tx) =>
            tx.execute(sql`insert into effects (saga, what) values (${s.sagaId}, 'cancelled')`),
        },
      )
      await s.step('wait', () => gate.promise)
      throw new Error('no')
    })
    await using _worker = await startWorker(hf, [slow])
    const handle = await slow.start(hf, undefined, { id: 'n' })
    await until(async () => (await effectsOf(other, 'n')).length === 1)
    gate.resolve()
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
    const participant = createParticipant(storeOf(other), 'work/slow')
    const [call] = await storeOf(other).query<{ id: string }>(
      "select id from holdfast_idempotency_record where phase = 'book/do'",
    )
    const late = participant.transaction(
      { saga: call?.id ?? '', step: 'book', phase: 'do', epoch: 2n ** 40n },
      (tx) => tx.execute(sql`insert into effects (saga, what) values ('n', 'booked again')`),
    )
    await expect(late).rejects.toMatchObject({ code: 'STEP_COMPENSATED' })
    expect(await effectsOf(other, 'n')).toEqual(['booked', 'cancelled'])
  })

  it('100 concurrent starts with the same id create one saga without a deadlock', async () => {
    await using opened = await open()
    const { hf } = opened
    let ran = 0
    const once = hf.saga('once', async (s) => s.step('a', () => (ran += 1)))
    await using _a = await startWorker(hf, [once])
    await using _b = await startWorker(hf, [once])
    const handles = await Promise.all(
      Array.from({ length: 100 }, (_, i) =>
        i % 2 === 0
          ? once.start(hf, undefined, { id: 'same' })
          : hf.transaction((tx) => once.start(tx, undefined, { id: 'same' })),
      ),
    )
    expect(await Promise.all(handles.map((handle) => handle.result()))).toEqual(handles.map(() => 1))
    expect(ran).toBe(1)
  })

  it('sagas that hang do not block other sagas', async () => {
    await using opened = await open()
    const { hf } = opened
    const job = hf.saga('job', async (s, poison: boolean) => {
      await s.step('work', () => (poison ? new Promise(() => {}) : undefined))
    })
    await using worker = await startWorker(hf, [job], { abandonTimeoutMs: 50 })
    await Promise.all(Array.from({ length: 5 }, () => job.start(hf, true)))
    await Promise.all(Array.from({ length: 50 }, () => job.run(false)))
    expect(await countWork(hf, { state: 'completed' })).toBe(50)
    expect(await countWork(hf, { state: 'running' })).toBe(5)
    await worker.stop({ drainTimeoutMs: 1 })
  })

  it('alwaysReplay detects non-deterministic code', async () => {
    await using opened = await open()
    const { hf } = opened
    const fine = hf.saga('fine', async (s) => {
      const ids = [s.id()]
      for (let i = 0; i < 3; i++) ids.push(await s.step('a', () => s.id()))
      const both = await s.all('both', { x: (b) => b.step('n', () => 1), y: (b) => b.step('n', () => 2) })
      return [ids.length, both.x + both.y]
    })
    let runs = 0
    const wild = hf.saga('wild', async (s) => {
      runs += 1
      await s.step(`step ${runs}`, () => 1)
      await s.step('end', () => 1)
    })
    await using _worker = await startWorker(hf, [fine, wild], { alwaysReplay: true })
    expect(await fine.run(undefined)).toEqual([4, 3])
    await expect(wild.run(undefined)).rejects.toThrow('+ code:    step "step 2"')
  })

  it("alwaysReplay checks the input of a saga's last call too", async () => {
    await using opened = await open()
    const { hf } = opened
    let runs = 0
    const wild = hf.saga('wild', (s) => s.step('charge', { paymentId: ++runs }, () => 1))
    await using _worker = await startWorker(hf, [wild], { alwaysReplay: true })
    await expect(wild.run(undefined)).rejects.toThrow('step "charge" with a different input')
  })
})
