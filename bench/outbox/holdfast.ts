import { directBroker } from 'holdfast'
import { holdfast as connect } from 'holdfast/pg'
import pg from 'pg'
import { openPool } from '../lib/server.ts'
import { benchTopic, readValue } from '../lib/topic.ts'
import type { BenchPayload, OutboxSystem } from './system.ts'

/** Holdfast with default options. `notify` enables LISTEN/NOTIFY. */
const system = (name: string, notify: boolean): OutboxSystem => ({
  name,
  ordered: true,
  async open(url) {
    const pool = openPool(url, 20)
    let handle: (payload: BenchPayload) => void
    const hf = connect(pool, {
      notify,
      broker: () => directBroker({ handle: ({ payload }) => handle(readValue(payload) as BenchPayload) }),
    })
    const topic = benchTopic(hf, 'bench')
    const listen = async (): Promise<pg.Client> => {
      const client = new pg.Client({ connectionString: url })
      client.on('error', () => {})
      await client.connect()
      return client
    }
    return {
      setup: () => hf.migrate(),
      publish: (messages) =>
        hf.transaction(async (tx) => {
          // An event always has a key. A unique key leaves it unordered.
          for (const { key, payload } of messages)
            await topic.publish(tx, 'sent', { key: key || String(payload.n), value: payload })
        }),
      async consume(handler) {
        handle = handler
        const worker = hf.worker([], notify ? { relay: { listen } } : {})
        await worker.start()
        return worker
      },
      async close() {
        await hf.close()
        await pool.end()
      },
    }
  },
})

export const holdfast = system('holdfast', false)
export const holdfastNotify = system('holdfast (notify)', true)
