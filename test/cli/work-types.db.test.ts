/** `holdfast jobs` and `holdfast sagas` each affect only their own type of work. */
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop } from '../api/messages/shop.ts'
import { holdfast } from './run.ts'

describe.each(inThisRun(storeKinds))('job commands and saga commands on %s', (kind) => {
  /** Of each type, one item is scheduled, one has completed, and one has failed. */
  async function openBoth() {
    const { url, hf } = await freshShop(kind)
    const work = async (fails: boolean) => {
      if (fails) throw Object.assign(new Error('no'), { final: true })
    }
    const job = hf.job('remind', work)
    const saga = hf.saga('order', (_, fails: boolean) => work(fails))
    for (const [type, definition] of [['job', job] as const, ['saga', saga] as const])
      await definition.startMany(hf, [
        { id: `${type}-scheduled`, input: false, delayMs: 3_600_000 },
        { id: `${type}-completed`, input: false },
        { id: `${type}-failed`, input: true },
      ])
    await hf.worker([job, saga]).drain()
    async function statesOf(type: string) {
      const items = (await createAdmin(hf).work())?.items ?? []
      return items.flatMap(({ id, state }) => (id.startsWith(type) ? `${id} ${state}` : [])).sort()
    }
    return { hf, job, statesOf, run: (...words: string[]) => holdfast([...words, '--store', url]) }
  }

  it.for([
    ['saga', 'job'],
    ['job', 'saga'],
  ] as const)('a command for all %ss neither changes nor lists a %s', async ([own, other]) => {
    const { run, statesOf } = await openBoth()
    const before = await statesOf(other)
    expect((await run(`${own}s`, 'list')).out).not.toContain(`${other}-`)
    for (const action of ['purge', 'retry', 'run', 'cancel']) {
      const { out } = await run(
        `${own}s`,
        action,
        ...(action === 'purge' ? ['--state', 'completed'] : ['--all']),
      )
      expect([action, out]).toEqual([action, expect.stringMatching(new RegExp(`[12] ${own}`))])
    }
    expect(await statesOf(other)).toEqual(before)
  })

  it.for([
    ['saga', 'job'],
    ['job', 'saga'],
  ] as const)(
    'a command for %ss rejects the id of a %s, and names the right command',
    async ([own, other]) => {
      const { run, statesOf } = await openBoth()
      const before = await statesOf('')
      const targets = { show: 'failed', run: 'scheduled', cancel: 'scheduled', abandon: 'scheduled' }
      for (const [action, state] of Object.entries({
        ...targets,
        retry: 'failed',
        skip: 'failed',
        purge: 'failed',
      })) {
        const { code, err } = await run(`${own}s`, action, `${other}-${state}`)
        expect([code > 0, err.replaceAll(/\s+/g, ' ')]).toEqual([
          true,
          expect.stringContaining(`holdfast ${other}s ${action}`),
        ])
      }
      expect((await run(`${own}s`, 'cancel', `${own}-scheduled`, `${other}-scheduled`)).code).not.toBe(0)
      expect(await statesOf('')).toEqual(before)
    },
  )

  it('sends no signal to a job, and does not compensate one', async () => {
    const { hf, run } = await openBoth()
    for (const words of [
      ['signal', 'job-scheduled', 'paid'],
      ['compensate', 'job-scheduled'],
    ])
      expect((await run('sagas', ...words)).err).toContain('is a job')
    const signal = { action: 'sagas.signal', name: 'paid', filter: { all: true } } as const
    expect((await createAdmin(hf).run(signal, { actor: 'ada' })).ids).toEqual(['saga-scheduled'])
  })

  it('cancels a child job when its parent saga is cancelled', async () => {
    const { hf, job, run } = await openBoth()
    const parent = hf.saga('parent', (s) => s.child('remind', job, false))
    await parent.start(hf, undefined, { id: 'parent' })
    await hf.worker([parent]).drain()
    await run('sagas', 'cancel', 'parent')
    await hf.worker([parent]).drain()
    await hf.worker([parent, job]).drain()
    expect(await job.get('parent/remind').state()).toBe('cancelled')
  })
})
