/** Produces the situation behind each entry of docs/failures/troubleshooting.md. */
import { randomUUID } from 'node:crypto'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Holdfast, OwnTransaction } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { z } from 'zod'
import { root } from '#support/checkout'
import { until } from '#support/wait'

/** Resolves when the page's commands can run. `ended` aborts after them. `folder` is where they run. */
export type Situation = (
  hf: Holdfast<OwnTransaction>,
  context: { readonly ended: AbortSignal; readonly folder: string },
) => Promise<unknown>

const WORKER = { owner: 'worker-1' }
const wait = (ms: number, signal: AbortSignal) => sleep(ms, undefined, { signal }).catch(() => {})
const HOUR_MS = 3_600_000
const reaches = (work: { state(): Promise<string> }, state: string) =>
  until(async () => (await work.state()) === state, { what: `the state ${state}` })

/** The keys are the headings of the page. */
export const SITUATIONS: Readonly<Record<string, Situation>> = {
  'A job does not start': (hf) =>
    hf.job('welcome', (_: { to: string }) => {}).start(hf, { to: 'ada@example.com' }, { id: 'welcome-ada' }),

  async 'A job ran twice'(hf) {
    let calls = 0
    const receipt = hf.job('receipt', async (_: { to: string }, { signal }) => {
      if (++calls === 1) await sleep(HOUR_MS, undefined, { signal })
    })
    const job = await receipt.start(hf, { to: 'ada@example.com' }, { id: 'receipt-17' })
    const old = hf.worker([receipt], WORKER)
    await old.start()
    await until(() => calls === 1)
    await old.stop({ drainTimeoutMs: 1_000 })
    await hf.worker([receipt], { owner: 'worker-2' }).start()
    await job.result()
  },

  async 'A job never finishes'(hf, { ended }) {
    const report = hf.job(
      'export',
      async ({ customer }: { customer: string }) => {
        if (customer === 'bob') throw new Error('the bucket "exports" does not exist')
        await wait(HOUR_MS, ended)
      },
      { retry: { initialDelayMs: 60_000 } },
    )
    await hf.worker([report], WORKER).start()
    await reaches(await report.start(hf, { customer: 'ada' }, { id: 'export-ada' }), 'running')
    await reaches(await report.start(hf, { customer: 'bob' }, { id: 'export-bob' }), 'retrying')
  },

  async 'The backlog keeps growing'(hf, { ended }) {
    const thumbnail = hf.job('thumbnail', () => wait(2_000, ended), { concurrency: 2 })
    await hf.worker([thumbnail], WORKER).start()
    const upload = () => thumbnail.startMany(hf, Array(5).fill({ input: undefined }))
    await until(
      async () => {
        await upload()
        const [kind] = (await createAdmin(hf).kinds()) ?? []
        return kind?.backlog?.changePerMinute
      },
      { intervalMs: 1_000, deadlineMs: 200_000, what: 'two counts of the backlog' },
    )
  },

  async 'An event does not arrive'(hf) {
    const orders = hf.topic('orders', { events: { paid: z.string() }, key: (id) => id })
    const kitchen = orders.consumer('kitchen', { paid: () => {} })
    const mail = orders.consumer(
      'mail',
      { paid: () => Promise.reject(new Error('the template "receipt" is missing')) },
      { retry: { initialDelayMs: 60_000 } },
    )
    await hf.worker([kitchen, mail], WORKER).start()
    await orders.publish(hf, 'paid', 'order-17')
    await until(async () => {
      const [event] = (await createAdmin(hf).events({ key: 'order-17' }))?.items ?? []
      return event?.consumers.map(({ state }) => state).join() === 'handled,parked'
    })
  },

  async 'A saga is stuck'(hf) {
    const refuse = (message: string) => () =>
      Promise.reject(Object.assign(new Error(message), { final: true, outcome: 'not-applied' }))
    const order = hf.saga('order', async (s, _: { customer: string }) => {
      await s.step('charge', () => {}, { compensate: refuse('the API key has expired') })
      await s.step('reserve', refuse('the seat is taken'))
    })
    await hf.worker([order], WORKER).start()
    await reaches(await order.start(hf, { customer: 'ada' }, { id: 'order-17' }), 'stuck')
  },

  async 'A saga waits for matching code'(hf) {
    const checkout = hf.saga('checkout', async (s) => {
      await s.step('charge', { paymentId: randomUUID() }, () => {})
      await s.sleep('pack', 1_000)
    })
    await checkout.start(hf, undefined, { id: 'order-18' })
    const worker = hf.worker([checkout], WORKER)
    await until(async () => {
      await worker.drain()
      return (await createAdmin(hf).workItem('order-18'))?.waitsFor === 'code'
    })
    // The next replay is due in five seconds. No worker is running, so the saga would then be shown as `queued`.
    await hf.transaction((tx) =>
      tx.execute(`update holdfast.holdfast_work set due_at_ms = due_at_ms + ${HOUR_MS}`),
    )
  },

  async 'The database keeps growing'(hf) {
    const ping = hf.job('ping', () => {}, { concurrencyPerWorker: 100 })
    await ping.startMany(
      hf,
      Array.from({ length: 20_000 }, (_, i) => ({ input: undefined, id: `ping-${i}` })),
    )
    await hf.worker([ping], WORKER).drain({ timeoutMs: 15_000 })
    await hf.transaction((tx) => tx.execute('analyze'))
  },

  async 'A deploy is slow'(hf, { ended }) {
    const importer = hf.job('import', (_: { file: string }) => wait(HOUR_MS, ended))
    await hf.worker([importer], WORKER).start()
    await reaches(await importer.start(hf, { file: 'products.csv' }, { id: 'import-3' }), 'running')
  },

  /** The bundled example, with a call to a service in another process. */
  async '`hunt` gives no verdict'(_hf, { folder }) {
    cpSync(join(root, 'devtools/example'), folder, { recursive: true })
    const app = join(folder, 'app.mjs')
    const call = 'await withdraw(account, amount)'
    writeFileSync(
      app,
      readFileSync(app, 'utf8').replace(call, `${call}\n    await fetch(process.env.PAYMENTS_URL)`),
    )
    writeFileSync(join(folder, 'package.json'), '{ "scripts": { "test": "node --test" } }\n')
  },
}
