import type { Holdfast } from 'holdfast'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import type { Work } from '../libraries.ts'

/** The ways to run `work` in a transaction of Holdfast. `name` must be new in each call. */
type Callers = Record<string, (hf: Holdfast<Foreign>, name: string, work: Work) => Promise<unknown>>

const ONCE = { retry: { maxAttempts: 1 } }

export const inRequest: Callers = {
  transaction: (hf, _name, work) => hf.transaction(work),
  once: (hf, name, work) => hf.once({ scope: 'test', idempotencyKey: name }, work),
}

export const inBackground: Callers = {
  async handler(hf, name, work) {
    const topic = hf.topic(name, { events: { placed: z.number() }, key: String })
    await topic.publish(hf, 'placed', 1)
    await hf.worker([topic.consumer(name, { placed: work }, ONCE)]).drain()
  },
  async job(hf, name, work) {
    const job = hf.job(name, (_: undefined, { transaction }) => transaction('write', work), ONCE)
    const handle = await job.start(hf, undefined)
    await hf.worker([job]).drain()
    await handle.result()
  },
  async step(hf, name, work) {
    const saga = hf.saga(name, (s) => s.transaction('write', work, ONCE))
    const worker = hf.worker([saga])
    await worker.start()
    await saga.run(undefined).finally(() => worker.stop())
  },
}
