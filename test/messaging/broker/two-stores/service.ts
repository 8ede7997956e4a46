import { inspect } from 'node:util'
import { databaseBroker, type Holdfast, type OwnTransaction } from 'holdfast'
import * as v from 'valibot'
import { expect, onTestFinished } from 'vitest'
import { until } from '#support/wait'
import { openShop, record } from '../../../api/messages/shop.ts'
import { holdfast } from '../../../cli/run.ts'

type Handler = (tx: OwnTransaction, id: string) => Promise<unknown>

/** Opens one process of a service. With `queue`, its events travel through that database. */
export function openService(url: string, queue?: Holdfast<OwnTransaction>) {
  const warnings: string[] = []
  const log = { warn: (_: string, fields?: object) => void warnings.push(inspect(fields)), error() {} }
  const { hf, effects } = openShop(url, { log, ...(queue && { broker: () => databaseBroker(queue) }) })
  const sales = hf.topic('sales', { events: { placed: v.string() }, key: (id) => id })
  return {
    hf,
    warnings,
    command: (line: string) => holdfast([...line.split(' '), '--store', url]),
    has: (ids: string[]) => expect.poll(async () => (await effects()).sort()).toEqual(ids.toSorted()),
    reports: (code: string) => until(() => warnings.some((line) => line.includes(code)), { what: code }),
    async place(...ids: string[]): Promise<void> {
      for (const id of ids) await sales.publish(hf, 'placed', id)
      expect(await hf.worker([]).drain()).toBe(true)
    },
    /** Returns a function that starts a worker with one consumer, by default named `billing`. */
    billing(placed: Handler = record, name = 'billing') {
      const consumer = sales.consumer(name, { placed })
      return () => {
        const worker = hf.worker([consumer])
        const started = worker.start()
        started.catch(() => {}) // a rejected consumer is stopped before it has started
        onTestFinished(() => worker.stop())
        return { started, stop: () => worker.stop() }
      }
    },
  }
}
