/** The end of a month bills each customer in a child job. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type ChildOptions, HoldfastError, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { holdfast } from '../../cli/run.ts'

interface Variant {
  readonly error?: Error
  readonly child?: ChildOptions<string, void>
  readonly throwsAtEnd?: boolean
}

/** Runs the saga `december`, whose child `december/b` fails until `broken` is cleared. */
async function closeMonth(
  kind: StoreKind,
  { error = new Error('bad address'), child, throwsAtEnd }: Variant = {},
) {
  const fresh = await freshHoldfast(kind, { log: silentLog })
  const { hf } = fresh
  const billed: string[] = []
  const broken = new Set(['b'])
  function bill(customer: string): void {
    if (broken.has(customer)) throw error
    billed.push(customer)
  }
  const job = hf.job('bill', bill, { retry: { maxAttempts: 1 } })
  const monthEnd = hf.saga('month-end', async (s) => {
    const results = await Promise.allSettled([...'abc'].map((one) => s.child(one, job, one, child)))
    if (throwsAtEnd && results.some(({ status }) => status === 'rejected'))
      throw new Error('some have failed')
  })
  const worker = hf.worker([job, monthEnd])
  await monthEnd.start(hf, undefined, { id: 'december' })
  await worker.drain()
  const admin = createAdmin(hf)
  async function retry(filter: object) {
    const report = await admin.run({ action: 'work.retry', filter }, { actor: 'operator' })
    await worker.drain()
    return report
  }
  const reported = async () => (await admin.failures())?.groups.map(({ name }) => name)
  const cli = (...words: string[]) => holdfast([...words, '--store', fresh.url])
  return { ...fresh, admin, billed, broken, retry, reported, cli }
}

describe.each(inThisRun(storeKinds))('a failed child job on %s', (kind) => {
  it.each(['id', 'name', 'cause', 'parent'])('is reported, and retried alone by its %s', async (by) => {
    await using month = await closeMonth(kind)
    expect(await month.reported()).toEqual(['bill'])
    const cause = (await month.admin.workItem('december/b'))?.cause
    const filter = {
      id: { ids: ['december/b'] },
      name: { name: 'bill' },
      cause: { cause },
      parent: { parent: 'december' },
    }[by]
    month.broken.clear()
    expect((await month.retry(filter as object)).ids).toEqual(['december/b'])
    expect(month.billed).toEqual(['a', 'c', 'b'])
    expect(await month.reported()).toEqual([])
  })

  it('is reported again if its retry fails, until an operator purges it', async () => {
    await using month = await closeMonth(kind)
    expect((await month.retry({ name: 'bill' })).ids).toEqual(['december/b'])
    expect(await month.reported()).toEqual(['bill'])
    const purged = await month.admin.run(
      { action: 'work.purge', filter: { name: 'bill' } },
      { actor: 'operator' },
    )
    expect(purged.ids).toEqual(['december/b'])
    expect(await month.reported()).toEqual([])
  })

  it('is listed and counted, and no advice leads to its siblings', async () => {
    await using month = await closeMonth(kind)
    const failed = await month.admin.work({ filter: { parent: 'december', state: 'failed' } })
    expect(failed?.items.map(({ id }) => id)).toEqual(['december/b'])
    expect((await month.admin.workCounts({ parent: 'december' }))?.states.completed.value).toBe(2)
    expect((await month.admin.work({ filter: { parent: 'december/b' } }))?.items).toEqual([])
    expect((await month.cli('jobs', 'list', '--parent', 'december')).out).toContain('2 completed, 1 failed')
    expect((await month.cli('sagas', 'show', 'december')).out).toMatch(/children +2 completed, 1 failed/)
    expect((await month.cli('status')).out).toContain('bad address')
    expect((await month.cli('jobs', 'retry', 'december/b', '--dry-run')).out).toContain(
      'will not see its result',
    )
    const [ofParent] = (await month.retry({ ids: ['december'] })).skipped
    expect(ofParent?.reason).toContain('"december/b"')
    expect(ofParent?.needs).toBeUndefined()
    expect((await month.retry({ ids: ['december/a'] })).skipped[0]?.reason).not.toContain('retry its parent')
  })

  it.each([
    ['was refused', { error: new HoldfastError('STEP_REFUSED', { reason: 'declined' }) }],
    ['its parent has compensated', { child: { compensate: () => {} } }],
  ])('is left alone if it %s', async (_, variant) => {
    await using month = await closeMonth(kind, variant)
    month.broken.clear()
    expect(await month.reported()).toEqual([])
    expect((await month.retry({ ids: ['december/b'] })).ids).toEqual([])
  })

  it('is retried through a parent that has failed, without its siblings', async () => {
    await using month = await closeMonth(kind, { throwsAtEnd: true })
    month.broken.clear()
    expect(await month.reported()).toEqual(['month-end'])
    expect((await month.retry({ ids: ['december/b'] })).skipped[0]?.reason).toContain('retry its parent')
    await month.retry({ ids: ['december'] })
    expect(month.billed).toEqual(['a', 'c', 'b'])
  })
})

async function openOffice(kind: StoreKind) {
  const fresh = await freshHoldfast(kind, { log: silentLog })
  const admin = createAdmin(fresh.hf)
  const retry = (id: string) =>
    admin.run({ action: 'work.retry', filter: { ids: [id] } }, { actor: 'operator' })
  return {
    ...fresh,
    admin,
    retry,
    refusal: async (id: string) => (await retry(id)).skipped[0],
    reported: async () => (await admin.failures())?.groups.map(({ name }) => name),
  }
}

describe.each(inThisRun(storeKinds))('a child that cannot start on %s', (kind) => {
  const Customer = z.object({ url: z.string().nullable(), since: z.date() })
  const customers = [
    { url: 'ada', since: new Date(1) },
    { url: null, since: new Date(2) },
  ]

  it.each([
    ['its schema', { schema: Customer.refine(({ url }) => url !== null) }],
    ['its ordered key', { key: ({ url }: z.infer<typeof Customer>) => url as string, ordered: true }],
  ])('is reported if %s rejects the input, and can be retried after a fix', async (_, options) => {
    await using office = await openOffice(kind)
    const { hf } = office
    const billed: unknown[] = []
    const bill = (customer: z.infer<typeof Customer>) => void billed.push(customer)
    const job = hf.job('bill', bill, options)
    const monthEnd = hf.saga('month-end', async (s) => {
      const results = await Promise.allSettled(customers.map((one, n) => s.child(`${n}`, job, one)))
      return results.map(({ status }) => status)
    })
    const handle = await monthEnd.start(hf, undefined, { id: 'december' })
    await hf.worker([job, monthEnd]).drain()
    expect(await handle.result()).toEqual(['fulfilled', 'rejected'])
    expect(await office.reported()).toEqual(['bill'])
    expect((await office.refusal('december'))?.reason).toContain('"december/1"')

    expect((await office.retry('december/1')).ids).toEqual(['december/1'])
    await hf.worker([job]).drain()
    expect(await office.reported()).toEqual(['bill'])

    await office.retry('december/1')
    await hf.worker([hf.job('bill', bill)]).drain()
    expect(billed).toEqual(customers)
    expect(await office.reported()).toEqual([])
  })

  it('is reported if the saga catches the error, and returns at once', async () => {
    await using office = await openOffice(kind)
    const { hf } = office
    const bill = hf.saga('bill', async () => {}, { schema: z.number().positive() })
    const monthEnd = hf.saga('month-end', (s) => s.child('ada', bill, -5).catch(({ cause }) => cause.code))
    await hf.worker([bill, monthEnd]).start()
    expect(await monthEnd.run(undefined)).toBe('PAYLOAD_INVALID')
    expect(await office.reported()).toEqual(['bill'])
  })

  it('lets the saga fall back to a smaller input', async () => {
    await using office = await openOffice(kind)
    const { hf } = office
    const job = hf.job('print', (text: string) => text)
    const print = hf.saga('report', (s) =>
      s.child('whole', job, 'x'.repeat(2 ** 21)).catch(() => s.child('link', job, 'a link')),
    )
    await hf.worker([job, print]).start()
    expect(await print.run(undefined)).toBe('a link')
  })

  it('starts with the corrected input if its failed parent is retried', async () => {
    await using office = await openOffice(kind)
    const { hf } = office
    let cents = -5
    const job = hf.job('bill', (input: number) => input, { schema: z.number().positive() })
    const monthEnd = hf.saga('month-end', (s) => s.child('ada', job, cents))
    const handle = await monthEnd.start(hf, undefined)
    await hf.worker([job, monthEnd]).drain()
    expect(await office.reported()).toEqual(['month-end'])
    cents = 5
    await office.retry(handle.id)
    await hf.worker([job, monthEnd]).drain()
    expect(await handle.result()).toBe(5)
  })

  it.each(['name', 'definition', 'input'])(
    'makes the saga stuck until its %s is corrected',
    async (fault) => {
      await using office = await openOffice(kind)
      const { hf } = office
      const billed: number[] = []
      let isFixed = false
      const job = hf.job('bill', (customer: number) => void billed.push(customer))
      const monthEnd = hf.saga('month-end', async (s) => {
        const ifWrong = <T>(what: string, wrong: unknown, right: T) =>
          fault === what && !isFixed ? (wrong as T) : right
        const start = (n: number) =>
          s.child(
            ifWrong('name', n, `${n}`),
            ifWrong('definition', {}, job),
            ifWrong('input', { toJSON: () => n }, n),
          )
        await Promise.allSettled([1, 2].map(start))
      })
      const handle = await monthEnd.start(hf, undefined)
      await hf.worker([job, monthEnd]).drain()
      expect(await handle.state()).toBe('stuck')
      isFixed = true
      await office.retry(handle.id)
      await hf.worker([job, monthEnd]).drain()
      expect(billed.toSorted()).toEqual([1, 2])
    },
  )
})

describe.each(inThisRun(storeKinds))('a month that is divided among child sagas on %s', (kind) => {
  /** `bob` fails until `broken` is cleared. The saga `waiting` waits for the signal `close` after its parts. */
  async function closeInParts({ isStrict = false, waiting = '' }) {
    const office = await openOffice(kind)
    const { hf } = office
    const billed: string[] = []
    const broken = new Set(['bob'])
    const job = hf.job('bill', (customer: string) => {
      if (broken.has(customer)) throw Object.assign(new Error('bad address'), { final: true })
      billed.push(customer)
    })
    const part = hf.saga('part', async (s, customers: string[]) => {
      const results = await Promise.allSettled(customers.map((one) => s.child(one, job, one)))
      if (isStrict && results.some(({ status }) => status === 'rejected')) throw new Error('some have failed')
    })
    const region = hf.saga('region', async (s) => {
      await Promise.allSettled([['ada', 'bob'], ['eve']].map((some, n) => s.child(`${n}`, part, some)))
      if (waiting === 'region') await s.receive('close')
    })
    const month = hf.saga('month', async (s) => {
      await s.child('eu', region, undefined)
      if (waiting === 'month') await s.receive('close')
    })
    const worker = hf.worker([job, part, region, month])
    await month.start(hf, undefined, { id: 'jan' })
    await worker.drain()
    return { ...office, worker, billed, broken }
  }

  it('reports a failed part, and retries it without repeating any job', async () => {
    await using month = await closeInParts({ isStrict: true })
    expect(await month.reported()).toEqual(['part'])
    expect((await month.refusal('jan/eu/0/bob'))?.reason).toContain('retry its parent "jan/eu/0"')
    await month.retry('jan/eu/0')
    await month.worker.drain()
    expect(await month.reported()).toEqual(['part'])
    month.broken.clear()
    expect((await month.retry('jan/eu/0')).ids).toEqual(['jan/eu/0'])
    await month.worker.drain()
    expect(month.billed.toSorted()).toEqual(['ada', 'bob', 'eve'])
    expect(await month.reported()).toEqual([])
  })

  it.each([
    [true, 'jan/eu/0'],
    [false, 'jan/eu/0/bob'],
  ])('sends the operator from each ancestor to the failure (strict: %s)', async (isStrict, failed) => {
    await using month = await closeInParts({ isStrict })
    for (const id of ['jan', 'jan/eu']) {
      const refusal = await month.refusal(id)
      expect(refusal?.reason).toContain(`"${failed}"`)
      expect(refusal?.needs).toBeUndefined()
    }
    expect((await month.refusal('jan/eu/1'))?.reason).not.toContain('anew')
  })

  it.each(['region', 'month'])(
    'tells the operator to wait while the %s has not finished',
    async (waiting) => {
      await using month = await closeInParts({ isStrict: true, waiting })
      const refusal = await month.refusal('jan/eu/0')
      expect(refusal?.reason).toContain('has not finished')
      expect(refusal?.reason).not.toContain('retry its parent')
    },
  )
})

it('does not replay a large parent for each slow child', async () => {
  await using fresh = await freshHoldfast('sqlite')
  const { hf } = fresh
  let runs = 0
  // Each of the last children takes longer than the default of parkDelayMs.
  const child = hf.job('child', (n: number) => (n < 496 ? undefined : sleep(900)), {
    concurrencyPerWorker: 1,
  })
  const parent = hf.saga('parent', async (s) => {
    runs += 1
    await Promise.all(Array.from({ length: 500 }, (_, n) => s.child(`child ${n}`, child, n)))
  })
  await hf.worker([child, parent]).start()
  await parent.run(undefined)
  expect(runs).toBe(1)
})

it('parks a large parent when its worker stops', async () => {
  await using fresh = await freshHoldfast('sqlite')
  const { hf } = fresh
  const child = hf.job('child', () => {})
  const parent = hf.saga('parent', (s) =>
    Promise.all(Array.from({ length: 200 }, () => s.child('child', child, undefined))),
  )
  const worker = hf.worker([parent])
  await worker.start()
  const handle = await parent.start(hf, undefined)
  await until(
    async () => (await createAdmin(hf).workCounts({ parent: handle.id }))?.states.queued.value === 200,
  )
  await worker.stop()
  expect(await createAdmin(hf).workItem(handle.id)).toMatchObject({ crashes: 0, state: 'queued' })
  await hf.worker([parent, child]).drain()
  expect(await handle.state()).toBe('completed')
})

it('counts the children that start at once towards the limit of 10,000 calls', {
  tags: ['slow'],
}, async () => {
  await using fresh = await freshHoldfast('sqlite', { log: silentLog })
  const { hf } = fresh
  const child = hf.job('child', () => {})
  const parent = hf.saga('parent', (s) =>
    Promise.all(Array.from({ length: 10_500 }, () => s.child('child', child, undefined))),
  )
  await hf.worker([parent]).start()
  await expect(parent.run(undefined)).rejects.toThrow(/10,?000/)
})
