/** A deploy changes the schema of a job or a saga while its work waits. */

import { checkUpgrade, createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { inThisRun, storeKinds } from '#support/stores'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { until } from '#support/wait'
import { holdfast } from '../../cli/run.ts'
import { ADA, HOUR, retry } from '../endings/shop.ts'
import { freshShop, openShop } from '../messages/shop.ts'

type Schema = z.ZodType | v.GenericSchema | undefined

const OLD = z.object({ cents: z.number() })
const NEW = OLD.extend({ quantity: z.number().default(1) })
const REQUIRES_MORE = OLD.extend({ currency: z.string() })

describe.each(inThisRun(storeKinds))('a deploy that changes an input schema, on %s', (kind) => {
  /** Returns a function that opens a process with one version of the schema. All versions add their inputs to `seen`. */
  async function openVersions() {
    const { url, hf } = await freshShop(kind)
    const seen: unknown[] = []
    function version(schema: Schema, { failsFirst = false } = {}) {
      const { hf } = openShop(url)
      const options = (schema === undefined ? {} : { schema }) as { schema?: z.ZodType }
      const note = (input: unknown) => void seen.push(input)
      const job = hf.job(
        'bill',
        (input: unknown, { attempt }) => {
          note(input)
          if (failsFirst && attempt === 1) throw new Error('503')
        },
        { ...options, retry: retry(2, HOUR), onFailure: (_, { input }) => note({ failed: input }) },
      )
      const saga = hf.saga('checkout', (s, input: unknown) => s.step('bill', () => note(input)), options)
      const approval = hf.saga(
        'approval',
        (s, input: unknown) => s.receive('approved').then(() => s.step('bill', () => note(input))),
        options,
      )
      const parent = hf.saga('parent', (s, input: unknown) => s.child('bill', job, input))
      return { hf, job, saga, approval, parent, worker: hf.worker([job, saga, approval, parent]) }
    }
    return { url, admin: createAdmin(hf), seen, version }
  }

  /**
   * Starts a job with one schema, and runs it with another. Returns the inputs that its function received.
   */
  async function inputsAfterDeploy(before: Schema, input: unknown, after: Schema) {
    const { seen, version } = await openVersions()
    const old = version(before)
    await old.job.start(old.hf, input)
    await version(after).worker.drain()
    return seen
  }

  describe('pending work', () => {
    it('gets a new schema default in jobs, sagas, children, scheduled runs and onFailure', async () => {
      const { admin, seen, version } = await openVersions()
      const old = version(OLD)
      await old.job.start(old.hf, { cents: 1 })
      await old.saga.start(old.hf, { cents: 2 })
      await old.parent.start(old.hf, { cents: 3 })
      await old.hf.worker([old.parent]).drain()
      await old.job.schedule(old.hf, { cents: 4 }, { id: 'a', cron: DISTANT_CRON })
      await admin.run({ action: 'schedules.run', filter: { name: 'bill/a' } }, ADA)
      await version(NEW).worker.drain()
      expect(seen).toEqual(expect.arrayContaining([1, 2, 3, 4].map((cents) => ({ cents, quantity: 1 }))))

      await old.job.start(old.hf, { cents: 5 }, { totalTimeoutMs: 1_000, delayMs: HOUR })
      const deployed = version(NEW)
      await advance(deployed.hf.worker([]), 2 * HOUR)
      await deployed.worker.drain()
      expect(seen.slice(4)).toEqual([{ failed: { cents: 5, quantity: 1 } }])
    })

    it('gets a schema default that was added between two attempts, and a generated default stays the same in later attempts', async () => {
      const { admin, seen, version } = await openVersions()
      const old = version(OLD, { failsFirst: true })
      await old.job.start(old.hf, { cents: 1 })
      await old.worker.drain()
      let tokens = 0
      const generates = OLD.extend({ token: z.number().default(() => ++tokens) })
      const failing = version(generates, { failsFirst: true })
      await old.job.start(old.hf, { cents: 2 }, { id: 'b', delayMs: HOUR })
      await advance(failing.worker, HOUR)
      await advance(version(generates).worker, HOUR)
      const [first, retried, ...ofSecond] = (seen as { cents: number }[]).sort((a, b) => a.cents - b.cents)
      expect([first, retried]).toEqual([{ cents: 1 }, { cents: 1, token: expect.any(Number) }])
      expect(ofSecond).toEqual([{ cents: 2, token: expect.any(Number) }, ofSecond[0]])
      expect((await admin.workItem('b'))?.state).toBe('completed')
    })

    it('keeps its original input once a saga has begun, even if the new schema would reject that input', async () => {
      const { seen, version } = await openVersions()
      const old = version(OLD)
      const handle = await old.approval.start(old.hf, { cents: 1 })
      await old.worker.drain()
      await handle.signal('approved')
      await version(REQUIRES_MORE.extend(NEW.shape)).worker.drain()
      expect(seen).toEqual([{ cents: 1 }])
    })

    const LINES = z.object({ lines: z.array(z.object({ sku: z.string(), note: z.string().optional() })) })
    const Line = z.object({ sku: z.string(), note: z.string().optional(), quantity: z.number().default(1) })
    const Handle = z.string().transform((to) => to.replace('@', ''))
    const sorted = (to: z.ZodType<string>) =>
      z.array(z.object({ to })).transform((payouts) => payouts.toSorted((a, b) => a.to.localeCompare(b.to)))
    const CASES: [string, Schema, unknown, Schema, unknown][] = [
      ['an old definition without a schema', undefined, { cents: 1 }, NEW, { cents: 1, quantity: 1 }],
      [
        'an old definition without an input',
        undefined,
        undefined,
        NEW.prefault({ cents: 0 }),
        { cents: 0, quantity: 1 },
      ],
      [
        'valibot',
        v.object({ at: v.date() }),
        { at: new Date(0) },
        v.object({ at: v.date(), quantity: v.optional(v.bigint(), 1n) }),
        { at: new Date(0), quantity: 1n },
      ],
      ['an async schema', OLD, { cents: 1 }, NEW.refine(async () => true), { cents: 1, quantity: 1 }],
      [
        'fields in a list',
        LINES,
        { lines: [{ sku: 'a' }, { sku: 'b' }] },
        z.object({ lines: z.array(Line.extend({ sku: z.string().toUpperCase() })) }),
        { lines: ['A', 'B'].map((sku) => ({ sku, quantity: 1 })) },
      ],
      [
        'a list that the new schema reorders',
        LINES,
        { lines: [{ sku: 'a' }, { sku: 'b', note: 'fragile' }] },
        z.object({ lines: z.array(Line).transform((lines) => lines.toReversed()) }),
        {
          lines: [
            { sku: 'a', quantity: 1 },
            { sku: 'b', note: 'fragile', quantity: 1 },
          ],
        },
      ],
      [
        'a list that the schema normalizes and sorts, and whose fields it strips',
        undefined,
        [
          { to: 'Bob', iban: 'B' },
          { to: 'Ada', iban: 'A' },
        ],
        sorted(z.string().toLowerCase()),
        [
          { to: 'ada', iban: 'A' },
          { to: 'bob', iban: 'B' },
        ],
      ],
      [
        'a schema that sorts a list and transforms its items, so that they cannot be matched to the stored items',
        undefined,
        [
          { to: '@bob', iban: 'B' },
          { to: '@ada', iban: 'A' },
        ],
        sorted(Handle),
        [{ to: 'ada' }, { to: 'bob' }],
      ],
      [
        'a schema that transforms the items of a list but keeps their order',
        undefined,
        [
          { to: '@bob', iban: 'B' },
          { to: '@ada', iban: 'A' },
        ],
        z.array(z.object({ to: Handle })),
        [
          { to: 'bob', iban: 'B' },
          { to: 'ada', iban: 'A' },
        ],
      ],
      [
        'equal items in a sorted list',
        undefined,
        [
          { to: 'bob', iban: 'B1' },
          { to: 'bob', iban: 'B2' },
          { to: 'ada', iban: 'A1' },
          { to: 'ada', iban: 'A2' },
        ],
        sorted(z.string()),
        [
          { to: 'ada', iban: 'A1' },
          { to: 'ada', iban: 'A2' },
          { to: 'bob', iban: 'B1' },
          { to: 'bob', iban: 'B2' },
        ],
      ],
      [
        'an older worker, which would strip a field',
        NEW,
        { cents: 1, quantity: 3 },
        OLD,
        { cents: 1, quantity: 3 },
      ],
      [
        'a worker whose schema would change a field',
        OLD,
        { cents: 1 },
        NEW.extend({ cents: z.number().transform((n) => n * 100) }),
        { cents: 1, quantity: 1 },
      ],
      [
        'a schema that would transform an already transformed input again',
        z.number().transform((euros) => euros * 100),
        5,
        z.number().max(10),
        500,
      ],
      [
        'a schema that would reject an already transformed input',
        z.string().transform((text) => ({ text })),
        'a',
        z.string(),
        { text: 'a' },
      ],
      [
        'a schema that would throw for an already transformed input',
        z.any().transform((text) => ({ words: text.split(' ') })),
        'a b',
        z.string(),
        { words: ['a', 'b'] },
      ],
    ]

    it.for(CASES)(
      'receives the expected input after the deploy, given %s',
      async ([, before, input, after, expected]) => {
        expect(await inputsAfterDeploy(before, input, after)).toStrictEqual([expected])
      },
    )
  })

  describe('a new schema that converts inputs from the old format', () => {
    const InEuros = z.object({ v: z.literal(1), amount: z.number() })
    const InCents = z.object({ v: z.literal(2), amount: z.number() })
    const Amount = z.union([InCents, InEuros.transform(({ amount }) => ({ v: 2, amount: amount * 100 }))])
    const Euros = z.strictObject({ euros: z.number() })
    const toCents = Euros.transform(({ euros }) => ({ cents: euros * 100 }))
    const Renamed = z.union([OLD.strict(), toCents])
    const WithTip = OLD.extend({ tip: z.number().default(0) }).transform(({ cents, tip }) => ({
      cents: cents + tip,
    }))
    const Visit = z.object({ day: z.coerce.number(), isFree: z.boolean().optional() })

    const CONVERSIONS: [string, z.ZodType, stored: unknown, expected: unknown][] = [
      ['a unit', Amount, { v: 1, amount: 30, note: 'a' }, { v: 2, amount: 3000, note: 'a' }],
      [
        'text to a list',
        z.union([z.array(z.string()), z.string().transform((one) => [one])]),
        'ada',
        ['ada'],
      ],
      ['text to a number', z.object({ n: z.coerce.number() }), { n: '30' }, { n: 30 }],
      ['null to undefined', z.object({ to: z.string().optional().catch(undefined) }), { to: null }, {}],
      ['a renamed field', z.union([OLD, toCents]), { euros: 30 }, { euros: 30, cents: 3000 }],
      ['a renamed field of a strict object', Renamed, { euros: 30 }, { euros: 30, cents: 3000 }],
      ['two fields to their sum', WithTip, { cents: 30, tip: 5 }, { cents: 35, tip: 5 }],
      [
        'the items of a list that it sorts',
        z.array(Visit).transform((visits) => visits.toSorted((a, b) => a.day - b.day)),
        [{ day: '2', isFree: true }, { day: '1' }],
        [{ day: 1 }, { day: 2, isFree: true }],
      ],
    ]

    it.for(CONVERSIONS)(
      'converts %s once, and recognizes a repeated start',
      async ([, schema, stored, expected]) => {
        const { seen, version } = await openVersions()
        const [old, next] = [version(undefined), version(schema, { failsFirst: true })]
        await old.job.start(old.hf, stored, { id: 'job' })
        const saga = await old.approval.start(old.hf, stored, { id: 'approval' })
        async function expectRepeats(): Promise<void> {
          for (const id of ['job', 'approval'] as const) {
            expect((await old[id].start(old.hf, stored, { id })).isNew).toBe(false)
            for (const input of [stored, schema.parse(stored)])
              expect((await next[id].start(next.hf, input, { id })).isNew).toBe(false)
          }
        }
        await expectRepeats()
        await next.worker.drain()
        await saga.signal('approved')
        await advance(version(schema).worker, HOUR)
        expect(seen).toStrictEqual([expected, expected, expected])
        await expectRepeats()
      },
    )

    it.for(['job', 'saga'] as const)(
      'rejects a start that reuses the id of a converted %s with a different input',
      async (type) => {
        const { version } = await openVersions()
        const [old, next] = [version(Euros), version(Renamed)]
        await old[type].start(old.hf, { euros: 30 }, { id: 'a' })
        await next.worker.drain()
        for (const other of [{ cents: 30 }, { euros: 3000 }])
          await expect(next[type].start(next.hf, other, { id: 'a' })).rejects.toThrow('another input')
      },
    )

    it('does not convert the input twice if a saga fails before its first call and is retried', async () => {
      const { url, admin, seen, version } = await openVersions()
      const old = version(undefined)
      await old.saga.start(old.hf, { cents: 30, tip: 5 }, { id: 'a' })
      const { hf } = openShop(url)
      await hf
        .worker([hf.saga('checkout', () => Promise.reject(new Error('a bug')), { schema: WithTip })])
        .drain()
      await admin.run({ action: 'work.retry', filter: { ids: ['a'] } }, ADA)
      await version(WithTip).worker.drain()
      expect(seen).toEqual([{ cents: 35, tip: 5 }])
    })

    it('keeps a generated default the same across attempts if the schema is async and also converts a field', async () => {
      const { seen, version } = await openVersions()
      const old = version(undefined)
      await old.job.start(old.hf, { n: '30' })
      let tokens = 0
      const schema = z
        .object({ n: z.coerce.number(), token: z.number().default(() => ++tokens) })
        .refine(async () => true)
      await version(schema, { failsFirst: true }).worker.drain()
      await advance(version(schema).worker, HOUR)
      expect(seen).toEqual([{ n: 30, token: expect.any(Number) }, seen[0]])
    })

    it("if an old worker's schema replaces an unknown value with a fallback, a saga keeps the fallback, but a job's retry gets the original", async () => {
      const { seen, version } = await openVersions()
      const old = version(z.enum(['slow']).catch('slow'), { failsFirst: true })
      const next = version(z.enum(['slow', 'express']))
      await next.job.start(next.hf, 'express')
      const saga = await next.approval.start(next.hf, 'express')
      await old.worker.drain()
      await advance(next.worker, HOUR)
      expect(seen.splice(0)).toEqual(['slow', 'express'])
      await saga.signal('approved')
      await next.worker.drain()
      expect(seen).toEqual(['slow'])
    })
  })

  describe('a repeated start', () => {
    it('is recognized by its original input, both before and after a worker has added a schema default', async () => {
      const { version } = await openVersions()
      const [old, next] = [version(OLD), version(NEW)]
      await old.job.start(old.hf, { cents: 1 }, { id: 'a' })
      for (const { job, hf } of [next, next, old]) {
        expect((await job.start(hf, { cents: 1 }, { id: 'a' })).isNew).toBe(false)
        await next.worker.drain()
      }
      await expect(next.job.start(next.hf, { cents: 2 }, { id: 'a' })).rejects.toThrow('another input')
    })

    it('is accepted after the schema gains a default, even if the old schema transformed the stored input', async () => {
      const { version } = await openVersions()
      const first = z.object({ to: z.string().trim(), at: z.coerce.date(), copies: z.number().default(1) })
      const [old, next] = [version(first), version(first.extend({ vat: z.number().default(19) }))]
      const request = { to: ' ada ', at: '2030-01-01', stripped: true }
      await old.job.start(old.hf, request, { id: 'a' })
      for (const { job, hf } of [next, next, old]) {
        expect((await job.start(hf, request, { id: 'a' })).isNew).toBe(false)
        await next.worker.drain()
      }
      for (const other of [{ to: 'bob' }, { copies: 2 }, { vat: 7 }])
        await expect(next.job.start(next.hf, { ...request, ...other }, { id: 'a' })).rejects.toThrow(
          'another input',
        )
    })

    it('is rejected if it passes the transformed input of the first start instead of the original input', async () => {
      const { job, hf } = (await openVersions()).version(z.number().transform((euros) => euros * 100))
      await job.start(hf, 5, { id: 'a' })
      expect((await job.start(hf, 5, { id: 'a' })).isNew).toBe(false)
      await expect(job.start(hf, 500, { id: 'a' })).rejects.toThrow('another input')
    })
  })

  describe('work whose input the new schema rejects', () => {
    async function refused(type: 'job' | 'saga', options = {}) {
      const world = await openVersions()
      const [old, next] = [world.version(OLD), world.version(REQUIRES_MORE)]
      const handle = await old[type].start(old.hf, { cents: 1 }, { id: 'a', ...options })
      await next.worker.drain()
      return { ...world, old, next, handle }
    }

    it.for(['job', 'saga'] as const)(
      'waits for compatible code if it is a %s, and is reported by the status command',
      async (type) => {
        const { url, admin, seen, old, next } = await refused(type)
        expect(await admin.workItem('a')).toMatchObject({
          state: 'waiting',
          waitsFor: 'code',
          why: expect.stringMatching(/\$\.currency.*must not depend on the time or on stored data/),
        })
        const status = (await holdfast(['status', '--store', url])).out.replaceAll(/\s+/g, ' ')
        expect(status).toMatch(new RegExp(`1 ${type} of .* waits for .*\\$\\.currency`))
        expect((await checkUpgrade(next.hf, [next[type]])).problems).toMatchObject([{ id: 'a' }])
        expect((await checkUpgrade(old.hf, [old[type]])).problems).toEqual([])
        expect(seen).toEqual([])
        await old.worker.drain()
        expect(seen).toEqual([{ cents: 1 }])
      },
    )

    it.for([
      ['job', { ids: ['a'] }],
      ['saga', { ids: ['a'] }],
      ['job', { state: 'waiting' }],
    ] as const)(
      'runs a %s with its stored input if an operator retries it with the filter %j',
      async ([type, filter]) => {
        const { admin, seen, next, handle } = await refused(type)
        expect((await admin.run({ action: 'work.retry', filter }, ADA)).skipped).toMatchObject([
          { isRisk: true },
        ])
        await admin.run({ action: 'work.retry', filter, acceptRisk: true }, ADA)
        await next.worker.drain()
        expect([await handle.state(), seen]).toEqual(['completed', [{ cents: 1 }]])
      },
    )

    it.for(['job', 'saga'] as const)('can be cancelled if it is a %s', async (type) => {
      const { seen, next, handle } = await refused(type)
      expect(await handle.cancel()).toBe(true)
      await next.worker.drain()
      expect([await handle.state(), seen]).toEqual(['cancelled', []])
    })

    it('can be cancelled between two attempts, or by cancelling its parent saga', async () => {
      const { seen, version } = await openVersions()
      const [old, next] = [version(OLD, { failsFirst: true }), version(REQUIRES_MORE)]
      const handles = [await old.job.start(old.hf, { cents: 1 })]
      await old.worker.drain()
      handles.push((await old.parent.start(old.hf, { cents: 2 })) as never)
      await old.hf.worker([old.parent]).drain()
      await advance(next.worker, HOUR)
      for (const handle of handles) await handle.cancel()
      await next.worker.drain()
      expect(await Promise.all(handles.map((handle) => handle.state()))).toEqual(['cancelled', 'cancelled'])
      expect(seen).toEqual([{ cents: 1 }])
    })

    it('still fails at its timeout, and runs onFailure', async () => {
      const { seen, next, handle } = await refused('job', { totalTimeoutMs: HOUR })
      await advance(next.worker, 2 * HOUR)
      expect([await handle.state(), seen]).toEqual(['failed', [{ failed: { cents: 1 } }]])
    })

    it("is run by a new worker if an old worker's strict schema rejects an added field", async () => {
      const { seen, version } = await openVersions()
      const [old, next] = [version(OLD.strict()), version(NEW)]
      await Promise.all([old.worker.start(), next.worker.start()])
      const inputs = Array.from({ length: 20 }, (_, cents) => ({ input: { cents } }))
      await next.job.startMany(next.hf, inputs)
      await until(() => seen.length === 20)
      expect(seen).toEqual(expect.arrayContaining(inputs.map(({ input }) => ({ ...input, quantity: 1 }))))
    })
  })

  it('does not store the original value of a field that the schema masks', async () => {
    const { hf } = await freshShop(kind)
    const schema = z.object({ pin: z.string().transform(() => '****') })
    const job = hf.job('pay', () => {}, { schema })
    await job.startMany(hf, [{ input: { pin: '1234' } }, { input: { pin: '9876' } }])
    const table = kind === 'postgres' ? 'holdfast.holdfast_work' : 'holdfast_work'
    const stored = await hf.transaction((tx) => tx.query(`select distinct input, input_hash from ${table}`))
    expect(stored).toMatchObject([{ input: '{"pin":"****"}' }])
  })
})
