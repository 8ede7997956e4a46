/** Sagas whose code could freeze or end the process of their worker. */
import type { Holdfast, OwnTransaction, SagaContext } from 'holdfast'

const MONTH = 30 * 86_400_000
const nothing = (): void => {}
const refuse = () => Promise.reject(Object.assign(new Error('550'), { final: true }))

async function billForever(s: SagaContext): Promise<void> {
  for (;;) {
    try {
      if (s.patched('monthly')) await s.sleep('month', MONTH)
      await s.step('bill', nothing)
    } catch {
      // Ignore the error, and try again next month.
    }
  }
}

/**
 * Starts two steps and returns their promises. Each is also awaited by an async function whose rejection
 * nobody handles.
 */
function mailEach(s: SagaContext): Promise<unknown>[] {
  const mails = ['ada', 'bob'].map((to) => s.step(to, to === 'bob' ? refuse : nothing))
  for (const mail of mails) void (async () => await mail)()
  return mails
}

/** The test cancels each saga that waits. Each entry has the state in which the saga must end. */
export const HURRIED: Record<string, readonly [string, (s: SagaContext) => Promise<unknown>]> = {
  'catches in a loop': ['cancelled', billForever],
  'catches in a loop of a branch': ['cancelled', (s) => s.all('months', { bill: billForever })],
  'has a loser that catches in a loop': [
    'completed',
    (s) => s.race('months', { bill: billForever, end: (b) => b.sleep('soon', 1) }),
  ],
  'leaves such a loop behind': ['completed', async (s) => void billForever(s)],
  'throws beside such a loop': ['failed', (s) => Promise.all([billForever(s), s.step('mail', refuse)])],
  'repeats an invalid name': [
    'stuck',
    async (s) => {
      for (;;) await s.step('a/b', nothing).catch(nothing)
    },
  ],
  'repeats an invalid option': [
    'stuck',
    async (s) => {
      for (;;) await s.sleep('month', Number.NaN).catch(nothing)
    },
  ],
  'returns after forEach': ['stuck', async (s) => void mailEach(s)],
  'fails in forEach': ['failed', async (s) => void (await Promise.allSettled(mailEach(s)))],
  'returns after a chain without catch': ['stuck', async (s) => void s.step('mail', refuse).then(nothing)],
  'fails in a chain without catch': [
    'failed',
    async (s) => {
      const mail = s.step('mail', refuse)
      void mail.then(nothing)
      await mail.catch(nothing)
    },
  ],
  'handles the failure of a helper later': [
    'completed',
    async (s) => {
      const mailed = (async () => await s.step('mail', refuse))()
      await s.sleep('pause', 100)
      await mailed.catch(nothing)
    },
  ],
  'is cancelled beside a helper that it does not await': [
    'cancelled',
    async (s) => {
      void (async () => await s.sleep('month', MONTH))()
      await s.receive('closed')
    },
  ],
}

export function defineHurried(hf: Holdfast<OwnTransaction>) {
  return Object.entries(HURRIED).map(([name, [, code]]) => hf.saga(name, code))
}
