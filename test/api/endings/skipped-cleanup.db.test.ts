/** A saga's code makes no call after an abort, so its cleanup in `finally` does not run. */
import type { SagaContext } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop, record } from '../messages/shop.ts'
import { ADA, HOUR } from './shop.ts'

type Code = (s: SagaContext) => Promise<unknown>

const nothing = (): void => {}
const write = (s: SagaContext, name: string) => s.transaction(name, (tx) => record(tx, name))
const reversible = (s: SagaContext, name: string) =>
  s.transaction(name, (tx) => record(tx, name), { compensate: (tx) => record(tx, `undo ${name}`) })

async function visit(s: SagaContext, grant = write) {
  await grant(s, 'grant')
  try {
    await s.receive('left')
  } finally {
    await write(s, 'revoke')
  }
}

const FAULTY: Record<string, Code> = {
  'the finally block of a helper': (s) => visit(s),
  'finally, after a receive with a timeout': async (s) => {
    await write(s, 'grant')
    await s.receive('left', { timeoutMs: 9 * HOUR }).finally(() => write(s, 'revoke'))
  },
  'the second round of a loop': async (s) => {
    for (const stayMs of [0, 9 * HOUR])
      await write(s, stayMs ? 'grant' : 'look')
        .then(() => s.sleep('stay', stayMs))
        .finally(() => s.step('revoke', nothing))
  },
  'a catch block that throws again': async (s) => {
    await write(s, 'grant')
    try {
      await s.sleep('stay', 9 * HOUR)
    } catch (error) {
      await write(s, 'revoke')
      throw error
    }
  },
  'a branch of s.all': (s) => s.all('both', { one: (b) => visit(b), two: (b) => b.receive('other') }),
}

const CORRECT: Record<string, Code> = {
  'swallows the errors of a loop': async (s) => {
    for (;;) {
      await write(s, 'poll').catch(nothing)
      await s.sleep('pause', 9 * HOUR).catch(nothing)
    }
  },
  'swallows the errors of a loop whose names differ': async (s) => {
    for (const user of ['ada', 'bob']) {
      await write(s, `mail ${user}`).catch(nothing)
      await s.receive('read').catch(nothing)
    }
  },
  'sends a notice from catch, after compensated steps': async (s) => {
    await reversible(s, 'reserve')
    await s.receive('paid').catch(() => write(s, 'notice'))
  },
  'escalates if an approval does not come in time': async (s) => {
    await write(s, 'ask')
    try {
      await s.receive('approved', { timeoutMs: 9 * HOUR })
    } catch {
      await write(s, 'escalate')
    }
  },
}

describe.each(inThisRun(storeKinds))('a call after an abort, on %s', (kind) => {
  async function begin(code: Code) {
    const shop = await freshShop(kind)
    const saga = shop.hf.saga('visit', code, { totalTimeoutMs: HOUR })
    const worker = shop.hf.worker([saga])
    const handle = await saga.start(shop.hf, undefined)
    await worker.drain()
    const cancel = () => handle.cancel().then(() => worker.drain())
    const act = (action: 'work.skip' | 'work.retry') =>
      createAdmin(shop.hf).run({ action, filter: { ids: [handle.id] } }, ADA)
    return { ...shop, worker, handle, cancel, act }
  }

  it.for(Object.entries(FAULTY))(
    'makes the saga stuck until an operator skips it, if it would have cleaned up in %s',
    async ([, code]) => {
      const { handle, worker, cancel, act, effects } = await begin(code)
      await cancel()
      await expect(handle.result()).rejects.toMatchObject({
        code: 'WORK_STUCK',
        message: expect.stringMatching(/revoke".*grant".*compensate/),
      })
      await act('work.skip')
      await worker.drain()
      expect([await handle.state(), (await effects()).at(-1)]).toEqual(['cancelled', 'grant'])
    },
  )

  it('makes the saga stuck after a timeout, once the other steps are compensated', async () => {
    const { handle, worker, effects } = await begin((s) => reversible(s, 'book').then(() => visit(s)))
    await advance(worker, 2 * HOUR)
    expect([await handle.state(), await effects()]).toEqual(['stuck', ['book', 'grant', 'undo book']])
  })

  it('keeps the saga from completing if it belongs to the loser of s.race', async () => {
    const { handle, worker } = await begin((s) =>
      s.race('day', { visit: (b) => visit(b), closing: (b) => b.sleep('open', HOUR / 2) }),
    )
    await advance(worker, HOUR / 2)
    expect(await handle.state()).toBe('stuck')
  })

  it('lets the saga finish after a deploy has added the compensation', async () => {
    let grant = write
    const { handle, worker, cancel, act, effects } = await begin((s) => visit(s, grant))
    await cancel()
    grant = reversible
    await act('work.retry')
    await worker.drain()
    expect([await handle.state(), await effects()]).toEqual(['cancelled', ['grant', 'undo grant']])
  })

  it.for(Object.entries(CORRECT))('does not hold up a saga that %s', async ([, code]) => {
    const { handle, cancel } = await begin(code)
    await cancel()
    expect(await handle.state()).toBe('cancelled')
  })
})
