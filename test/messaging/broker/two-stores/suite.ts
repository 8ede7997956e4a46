/** Tests two databases that have a consumer with the same name. Runs on every broker that can detect this. */
import { randomUUID } from 'node:crypto'
import { inspect } from 'node:util'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { openSqlite } from '#support/sqlite'
import { until } from '#support/wait'
import { createAdmin } from '../../../../src/api/entries/admin.ts'
import type { Broker } from '../../../../src/messaging/broker/broker.ts'
import { emptyAddress, freshShop, openShop, record } from '../../../api/messages/shop.ts'

const TAKE_OVER = { action: 'consumers.take-over', filter: { name: 'notify' } } as const
const range = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => `${from + i}`)

/** `openBrokers` prepares a broker for one test, and returns a function that connects to it. */
export function describeTwoStores(openBrokers: () => Promise<() => Broker | Promise<Broker>>): void {
  async function open() {
    const [broker, name] = [await openBrokers(), `orders-${randomUUID()}`]
    const define = ({ hf }: ReturnType<typeof openShop>) =>
      hf.topic(name, { events: { placed: v.string() }, key: (id) => id })
    const publisher = await freshShop('sqlite', { broker })
    const orders = define(publisher)
    async function place(ids: string[]): Promise<void> {
      for (const id of ids) await orders.publish(publisher.hf, 'placed', id)
      await publisher.hf.worker([]).drain()
    }
    function deploy(url: string) {
      const warnings: string[] = []
      const log = {
        warn: (_: string, fields?: object) => void warnings.push(inspect(fields)),
        error() {},
      }
      const shop = openShop(url, { broker, log })
      const worker = shop.hf.worker([define(shop).consumer('notify', { placed: record })])
      const started = worker.start()
      started.catch(() => {})
      onTestFinished(() => worker.stop())
      const admin = createAdmin(shop.hf)
      const health = () => worker.health().parts[`consumer:${name}/notify`]
      const taken = async () => (await admin.overview()).warnings.filter(({ kind }) => kind === 'group-taken')
      return {
        ...{ admin, started, warnings, health, taken, close: () => shop.hf.close() },
        has: (ids: string[]) =>
          expect.poll(async () => (await shop.effects()).sort()).toEqual(ids.toSorted()),
        isRejected: () =>
          until(async () => health()?.lastError?.includes('another store') && (await taken()).length > 0),
      }
    }
    return { place, deploy, first: await freshShop('sqlite'), second: await freshShop('sqlite') }
  }

  it('rejects a second store with the same consumer, and says why in its log, health and status', async () => {
    const { place, deploy, first, second } = await open()
    const before = deploy(first.url)
    await before.started
    await before.close()
    await place(range(0, 20))

    const other = deploy(second.url)
    await other.isRejected()
    const command = 'holdfast consumers take-over notify'
    expect(other.health()).toMatchObject({ state: 'starting', lastError: expect.stringContaining(command) })
    expect(other.warnings).toEqual([expect.stringContaining(command)])
    expect(await other.taken()).toMatchObject([
      { level: 'warning', advice: expect.stringContaining(command) },
    ])

    const after = deploy(first.url)
    await after.has(range(0, 20))
    await other.has([])
    expect(await after.admin.run(TAKE_OVER, { actor: 'ann' })).toMatchObject({ ids: [], skipped: [{}] })
  })

  it('a consumer group can move to another store and back with its position, even while both stores run the consumer', async () => {
    const { place, deploy, first, second } = await open()
    const old = deploy(first.url)
    await old.started
    const fresh = deploy(second.url)
    await fresh.isRejected()
    await fresh.admin.run(TAKE_OVER, { actor: 'ann' })
    await fresh.started
    await place(range(0, 20))
    await fresh.has(range(0, 20))
    await old.isRejected()
    expect(await fresh.taken()).toEqual([])

    await Promise.all([old.close(), fresh.close()])
    await createAdmin(first.hf).run(TAKE_OVER, { actor: 'ann' })
    await deploy(first.url).started
    await deploy(second.url).isRejected()
  })

  it("a store that was restored elsewhere keeps its consumer group, even if the backup predates the consumer's first start", async () => {
    const { place, deploy, first } = await open()
    const restored = await emptyAddress('sqlite')
    const file = openSqlite(first.url.slice('sqlite:'.length))
    file.exec(`vacuum into '${restored.slice('sqlite:'.length)}'`)
    file.close()
    const before = deploy(first.url)
    await before.started
    await before.close()
    await place(range(0, 5))
    await deploy(restored).has(range(0, 5))
  })
}
