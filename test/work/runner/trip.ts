/** The application of the crash tests. It uses only the public API, and one failpoint. */

import {
  defineSagaReplies,
  type Holdfast,
  holdfast,
  type Logger,
  type OwnTransaction,
  replyToSaga,
  sagaHandler,
  sql,
} from 'holdfast'
import { failpoint } from 'holdfast/internal/testing'
import { holdfast as onKysely } from 'holdfast/kysely'
import { Kysely, PostgresDialect } from 'kysely'
import pg from 'pg'
import * as v from 'valibot'

export interface TripSettings {
  /** The connection string of the sagas' database. */
  readonly own: string
  /** The connection string of a second database. */
  readonly other: string
  /** If true, steps write through Kysely's `tx`. Needs PostgreSQL. */
  readonly isKysely?: boolean
  /** The URL of an HTTP participant. */
  readonly url?: string
}

export interface Trip {
  /** If true, the saga's second step kills the process. */
  readonly poison?: boolean
  /** If true, the saga throws after its last step, and compensates. */
  readonly fails?: boolean
}

export function openTrips(settings: TripSettings, log: Logger) {
  const [own, other] = [settings.own, settings.other].map((address) =>
    (settings.isKysely ? throughKysely : throughHoldfast)(address, log),
  ) as [Database, Database]
  const { hf, note } = own
  const { url } = settings

  /** Has steps in the journal's database, in another database and over HTTP. */
  const trip = hf.saga('trip', async (s, { poison = false, fails = false }: Trip) => {
    const id = s.sagaId
    await s.transaction('own', (tx) => note(tx, id, 'own'), {
      compensate: (tx) => note(tx, id, 'compensate own'),
    })
    if (poison) await s.step('poison', () => process.kill(process.pid, 'SIGKILL'))
    await s.transaction('other', (tx) => note(tx, id, 'other'), {
      on: other.hf,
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
    if (fails) throw new Error('the trip is off')
    return 'arrived'
  })

  const questions = hf.topic('questions', { events: { asked: v.object({}) }, key: () => 'key' })
  const replies = defineSagaReplies(hf, 'answers')
  /** Sends a message and returns the reply. */
  const ask = hf.saga('ask', (s) => s.message('ask', questions, 'asked', {}, { reply: { on: replies } }))
  const answers = questions.consumer('oracle', {
    asked: sagaHandler(hf, async (tx, _question, { sagaId, replyTo }) => {
      await note(tx, sagaId, 'asked')
      await replyToSaga(hf, tx, replyTo, 42)
    }),
  })

  return {
    hf,
    other: other.hf,
    trip,
    ask,
    answers,
    replies,
    ticks: hf.cron('each second', '* * * * * *', (tx, tick) => note(tx, 'tick', tick.toISOString())),
    async close() {
      await own.close()
      await other.close()
    },
  }
}

interface Database {
  readonly hf: Holdfast<unknown>
  /** Inserts a row into `effects`. That table has no unique key, so an effect that happens twice leaves two rows. */
  note(tx: unknown, saga: string, what: string): Promise<unknown>
  close(): Promise<void>
}

function throughHoldfast(address: string, log: Logger): Database {
  const hf = holdfast(address, { log, maxConnections: 8 })
  return {
    hf,
    note: (tx: OwnTransaction, saga, what) =>
      tx.execute(sql`insert into effects (saga, what) values (${saga}, ${what})`),
    close: () => hf.close(),
  }
}

function throughKysely(address: string, log: Logger): Database {
  const pool = new pg.Pool({ connectionString: address, max: 8 }).on('error', () => {})
  const db = new Kysely<{ effects: { saga: string; what: string } }>({
    dialect: new PostgresDialect({ pool }),
  })
  const hf = onKysely(db, { pool, log })
  return {
    hf,
    note: async (tx: typeof db, saga, what) =>
      void (await tx.insertInto('effects').values({ saga, what }).execute()),
    close: () => hf.close().then(() => pool.end()),
  }
}
