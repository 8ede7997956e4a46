/** The service of the ledger test. It uses the public API, and the default options except for a short lease. */
import * as v from 'valibot'
import {
  databaseBroker,
  type HoldfastOptions,
  holdfast,
  type OwnTransaction,
  sql,
} from '../../../../src/index.ts'
import { openBroker } from '../open-broker.ts'

export interface Addresses {
  readonly database: string
  readonly broker: string
  readonly topic: string
}

/** `n` grows with each event. `text` gives the event its size. With `isHeld`, its handler waits while the test holds a lock. */
const Entry = v.object({ key: v.string(), n: v.number(), isHeld: v.boolean(), text: v.string() })
export type Entry = v.InferOutput<typeof Entry>

export function openService({ database, broker: url, topic }: Addresses, options: HoldfastOptions = {}) {
  const closers: (() => Promise<unknown>)[] = []
  async function broker() {
    if (url.startsWith('postgres:')) {
      const shared = holdfast(url, options)
      closers.push(() => shared.close())
      return databaseBroker(shared, { source: 'shop' })
    }
    const opened = await openBroker(url)
    closers.push(opened.close)
    return opened.broker
  }
  const hf = holdfast(database, { ...options, broker })
  const entries = hf.topic(topic, { events: { made: Entry }, key: ({ key }) => key })
  const consumer = (name: string, from: 'earliest' | 'latest') => {
    async function made(tx: OwnTransaction, { key, n, isHeld, text }: Entry): Promise<void> {
      if (isHeld) await tx.query('select pg_advisory_xact_lock_shared(1), pg_sleep(0.03)')
      await tx.execute(
        sql`insert into effect (consumer, key, n, bytes) values (${name}, ${key}, ${n}, ${text.length})`,
      )
    }
    return entries.consumer(name, { made }, { from })
  }
  return {
    hf,
    entries,
    /** The second version adds a consumer that wants only new events. */
    start: (version: number) =>
      hf
        .worker([consumer('all', 'earliest'), ...(version > 1 ? [consumer('new', 'latest')] : [])], {
          ttlMs: 3_000,
        })
        .start(),
    async close() {
      await hf.close()
      for (const close of closers) await close()
    },
  }
}
