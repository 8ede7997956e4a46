/** A customer closes their account while work for them is pending. */
import { execFileSync } from 'node:child_process'
import { type Holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'
import { holdfast as command } from '../cli/run.ts'

type Hf = Holdfast<OwnTransaction>
const BY = { actor: 'account deletion' }
const ALL = { subject: 'ada', onceScope: 'ada' }
const INCOMPLETE = { code: 'ERASURE_INCOMPLETE' }
const ofCustomer = { subject: (customer: string) => customer }
const later = { retry: { initialDelayMs: 600_000, maxDelayMs: 600_000 } }

const erase = (hf: Hf, filter: object) => createAdmin(hf).run({ action: 'data.erase', filter }, BY)
/** Returns the result, or the code of the error. */
const writeNote = (hf: Hf, idempotencyKey = 'note') =>
  hf.once({ scope: 'ada', idempotencyKey }, () => '12 Mill Lane').catch((error) => error.code)

describe.each(inThisRun(storeKinds))('an erasure on %s', (kind) => {
  it.each([
    ['the subject and the scope', ALL, true],
    ['only the scope, which is the subject of the job', { onceScope: 'ada' }, true],
    ['only the scope, in which the job has used its own key', { onceScope: 'ada' }, false],
  ])('keeps the results of once for a pending job, given %s', async (_, filter, hasSubject) => {
    await using db = await freshHoldfast(kind, { log: silentLog })
    const { hf } = db
    const notes: string[] = []
    let key = 'note'
    const refund = hf.job(
      'refund',
      async (_customer: string, { idempotencyKey }) => {
        if (!hasSubject) key = idempotencyKey
        if (notes.push(await writeNote(hf, key)) === 1) throw new Error('the bank is down')
      },
      { ...later, ...(hasSubject && ofCustomer) },
    )
    await refund.start(hf, 'ada', { id: 'refund' })
    const worker = hf.worker([refund])
    await worker.drain()
    const { details } = await erase(hf, filter).catch((error) => error)
    expect(details.kept.at(-1)).toMatchObject({
      id: '1 result of once in the scope ada',
      reason: 'may still be needed by work refund',
    })
    await advance(worker, 3_600_000)
    expect(notes).toEqual(['12 Mill Lane', '12 Mill Lane'])
    await erase(hf, filter)
    expect(await writeNote(hf, key)).toBe('DATA_ERASED')
  })

  it("keeps the results of once in a scope that contains a pending job's subject", async () => {
    await using db = await freshHoldfast(kind, { log: silentLog })
    const { hf } = db
    const amounts: number[] = []
    const refund = hf.job(
      'refund',
      async (customer: string) => {
        const amount = await hf.once({ scope: `refund/${customer}`, idempotencyKey: 'amount' }, () => 650)
        if (amounts.push(amount) === 1) throw new Error('the bank is down')
      },
      { ...later, ...ofCustomer },
    )
    await refund.start(hf, 'ada')
    const worker = hf.worker([refund])
    await worker.drain()
    await expect(erase(hf, { onceScope: 'refund/ada' })).rejects.toMatchObject({ code: 'ERASURE_INCOMPLETE' })
    await advance(worker, 3_600_000)
    expect(amounts).toEqual([650, 650])
  })

  it('keeps the results of once for a pending event', async () => {
    await using db = await freshHoldfast(kind)
    const { hf } = db
    await writeNote(hf)
    const refunds = hf.topic('refunds', { events: { due: v.string() }, key: String, ...ofCustomer })
    await refunds.publish(hf, 'due', 'ada', { delayMs: 600_000 })
    await expect(erase(hf, ALL)).rejects.toMatchObject(INCOMPLETE)
    expect(await writeNote(hf)).toBe('12 Mill Lane')
  })

  it('keeps the results of once for a job that has started since the plan', async () => {
    await using db = await freshHoldfast(kind)
    const { hf } = db
    await writeNote(hf)
    const plan = await createAdmin(hf).plan({ action: 'data.erase', filter: ALL }, BY)
    await hf.job('refund', (_customer: string) => {}, ofCustomer).start(hf, 'ada')
    expect((await createAdmin(hf).act(plan, BY)).totals).toMatchObject({ done: 0, skipped: 1 })
    expect(await writeNote(hf)).toBe('12 Mill Lane')
  })

  it('waits for other work, but not for the job that calls it, whose own results stay for its retry', async () => {
    await using db = await freshHoldfast(kind, { log: silentLog })
    const { hf } = db
    const [outcomes, notes]: [unknown[], string[]] = [[], []]
    const close = hf.job(
      'close',
      async (_customer: string) => {
        notes.push(await writeNote(hf, 'final bill'))
        outcomes.push(
          await erase(hf, ALL).then(
            ({ warnings }) => warnings?.join('\n'),
            (error) => error.code,
          ),
        )
        if (outcomes.length < 3) throw new Error('try again')
      },
      { ...later, ...ofCustomer },
    )
    const pack = hf.job('pack', (customer: string) => customer, ofCustomer)
    await writeNote(hf)
    const [packing, closing] = [await pack.start(hf, 'ada'), await close.start(hf, 'ada', { id: 'close' })]
    const worker = hf.worker([close])
    await worker.drain()
    await hf.worker([pack]).drain()
    for (const _retry of [1, 2]) await advance(worker, 3_600_000)
    const reported = expect.stringMatching(/close: keeps its data.*1 result of once in the scope ada: kept/s)
    expect(outcomes).toEqual(['ERASURE_INCOMPLETE', reported, reported])
    expect([await closing.state(), notes]).toEqual(['completed', Array(3).fill('12 Mill Lane')])
    await expect(packing.result()).rejects.toMatchObject({ code: 'DATA_ERASED' })
    expect(await writeNote(hf)).toBe('DATA_ERASED')
  })

  it('does not wait for the saga above its caller, or for the finished children of that saga', async () => {
    await using db = await freshHoldfast(kind)
    const { hf } = db
    const mail = hf.job('mail', (customer: string) => customer)
    const farewell = hf.saga('farewell', (s, customer: string) => s.child('mail', mail, customer))
    const wipe = hf.job('wipe', async (_customer: string) => (await erase(hf, ALL)).warnings ?? [])
    const close = hf.saga(
      'close',
      async (s, customer: string) => {
        await s.child('farewell', farewell, customer)
        return s.child('wipe', wipe, customer)
      },
      ofCustomer,
    )
    const closing = await close.start(hf, 'ada', { id: 'close' })
    await hf.worker([close, farewell, mail, wipe]).drain()
    expect(await closing.state()).toBe('completed')
    const kept = (await closing.result()).flatMap((line) => /^(\S+): keeps its data/.exec(line)?.[1] ?? [])
    expect(kept.sort()).toEqual(['close', 'close/farewell', 'close/farewell/mail', 'close/wipe'])
  })

  it("lists the results in a scope of the subject's name until the filter includes or excludes them", async () => {
    await using db = await freshHoldfast(kind)
    const { hf, url } = db
    await writeNote(hf)
    await expect(erase(hf, { subject: 'ada' })).rejects.toMatchObject(INCOMPLETE)
    await expect(erase(hf, { subject: 'ada', onceScope: 'refund/ada' })).rejects.toMatchObject(INCOMPLETE)
    await expect(erase(hf, { keepOnceScope: 'ada' })).rejects.toThrow('keepOnceScope must equal subject')
    const run = (...options: string[]) => command(['erase', '--subject', 'ada', '--store', url, ...options])
    expect(await run()).toMatchObject({ code: 1, out: expect.stringContaining('--keep-once-scope ada') })
    expect([(await run('--keep-once-scope', 'ada')).code, await writeNote(hf)]).toEqual([0, '12 Mill Lane'])
    expect([(await run('--once-scope', 'ada')).code, await writeNote(hf)]).toEqual([0, 'DATA_ERASED'])
    expect((await run()).code).toBe(0)
  })
})

it.skipIf(process.platform === 'win32').each(['-172', "it's 5% $HOME", '-a\u001b\\1%s\u202eé\nb', 'line\n'])(
  'prints a command that erases the work %j (not on Windows, which lacks a POSIX shell)',
  async (id) => {
    await using db = await freshHoldfast('sqlite')
    const { hf, url } = db
    const label = hf.job('label', (customer: string) => customer, ofCustomer)
    const job = await label.start(hf, 'ada', { id })
    await hf.worker([label]).drain()
    const { out } = await command(['erase', '--subject', 'ada', '--store', url, '--dry-run'])
    const [, printed] = /run "holdfast (.*)" in each/.exec(out) ?? []
    const words = execFileSync(id.endsWith('\n') ? 'bash' : 'sh', ['-c', `printf '%s\\0' ${printed}`], {
      encoding: 'utf8',
    })
    expect((await command([...words.split('\0').slice(0, -1), '--store', url])).code).toBe(0)
    await expect(job.result()).rejects.toMatchObject({ code: 'DATA_ERASED' })
  },
)
