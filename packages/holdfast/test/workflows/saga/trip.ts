/** The sagas of the crash tests. `trip` has steps in the journal's store, in another store and over HTTP. */

import { failpoint } from '../../../src/api/testing/index.ts'
import { createOutbox } from '../../../src/messaging/outbox/outbox.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { OwnTransaction, Store } from '../../../src/store/store.ts'
import type { Saga } from './engine.ts'
import { saga } from './engine.ts'
import { commands, database, replies } from './parts.ts'

export interface TripServices {
  readonly own: Store
  readonly other: Store
  /** The URL of an HTTP participant. */
  readonly url?: string | undefined
}

export interface Trip {
  /** If true, the saga's second step kills the process. */
  readonly poison?: boolean
}

const note = (tx: OwnTransaction, id: string, what: string) =>
  tx.execute(sql`insert into effects (saga, what) values (${id}, ${what})`)

export function tripSaga({ other, url }: TripServices): Saga<Trip, string> {
  return saga('trip', async (s, { poison = false }: Trip) => {
    const id = s.sagaId
    await s.transaction('own', (tx) => note(tx, id, 'own'), {
      compensate: (tx) => note(tx, id, 'compensate own'),
    })
    if (poison) await s.step('poison', () => process.kill(process.pid, 'SIGKILL'))
    await s.transaction('other', (tx) => note(tx, id, 'other'), {
      on: database(other),
      compensate: (tx) => note(tx, id, 'compensate other'),
    })
    if (url !== undefined) {
      // Lets a test pause the process after it has built the request but before it sends it.
      const send: typeof fetch = async (target, init) => {
        await failpoint('trip.send')
        return fetch(target, init)
      }
      await s.http('http', { url, fetch: send, input: { account: id, amount: 1 }, compensate: true })
    }
    await s.step('last', () => 'there')
    return 'arrived'
  })
}

/** Defines a saga that records the tick for which it was started. */
export function tickSaga(): Saga<Date, number> {
  return saga('tick', (s, at: Date) => s.transaction('note', (tx) => note(tx, 'tick', at.toISOString())))
}

/** Defines a saga that sends a message and returns the reply. */
export function askSaga({ own }: Pick<TripServices, 'own'>): Saga<undefined, number> {
  const outbox = createOutbox(own)
  return saga(
    'ask',
    (s) =>
      s.message(
        'ask',
        commands(outbox, 'question'),
        'asked',
        {},
        { reply: { on: replies() } },
      ) as Promise<number>,
  )
}
