/**
 * `node --import ./scripts/from-sources.mjs test/system/frozen/make-dumps.ts` writes the dumps of this version, and records the statements of a new
 * schema version. Run it once, before a release. It needs Debian's packages postgresql and sqlite3.
 *
 * Only the dump of PostgreSQL has two-phase commits, because SQLite cannot prepare a transaction.
 */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { HoldfastError, holdfast } from 'holdfast'
import { createLocks, fence } from 'holdfast/lock'
import { tempFolder } from '#support/files'
import { debianPostgres, startPostgres } from '#support/postgres-server'
import { until } from '#support/wait'
import manifest from '../../../package.json' with { type: 'json' }
import { migrations } from '../../../src/migrations/index.ts'
import { fillClub } from './club.ts'
import { fillPost } from './post.ts'
import { pauseTransfers } from './prepared-branches.ts'
import { DAY_MS, note, OPTIONS, openShop } from './shop.ts'

Error.stackTraceLimit = 0 // stored errors must not contain the paths of this checkout
const FAILING = ['billing parked', 'retrying charge', 'compensating release', 'stuck release']
const STARTED = 'completed sleeping parent waiting signalled asking cancelled retrying compensating stuck'

async function freeze(dialect: string, url: string, dump: () => string): Promise<void> {
  const hf = holdfast(url, OPTIONS)
  const end = new AbortController()
  let keyInFlight: string | undefined
  const shop = openShop(hf, async (what, key) => {
    if (what === 'billing dead') throw new HoldfastError('MESSAGE_INVALID', { reason: 'no such customer' })
    if (FAILING.includes(what)) throw new Error('the service fails')
    if (what !== 'crashed charge') return
    keyInFlight = key
    await once(end.signal, 'abort')
  })
  const start = (id: string, delayMs = 0) => shop.checkout.start(hf, id, { id, delayMs })
  await hf.migrate()
  await hf.transaction((tx) => tx.execute('create table effect (what text, detail text)'))
  await hf.worker([shop.mail]).drain()

  const member = await fillClub(hf)
  await hf.transaction((tx) => note(tx, 'club member', JSON.stringify(member)))
  await fillPost(hf)

  await shop.request()
  for (const name of ['handled', 'dead', 'parked']) await shop.publish(name)
  await shop.publish('behind', 'parked')
  await shop.publish('delayed', 'delayed', DAY_MS)
  for (const id of STARTED.split(' ')) await start(id)
  await start('delayed', DAY_MS)
  for (const text of ['first', 'last']) await shop.index.start(hf, text)
  const worker = hf.worker(shop.work)
  await worker.drain()

  const resumeTransfers = dialect === 'postgres' ? await pauseTransfers(url) : () => ''
  const [lock, id] = [await createLocks(hf).acquire('import', { ttlMs: 5_000 }), await shop.ids.next()]
  await worker.start()
  await start('crashed')
  const key = await until(() => keyInFlight)
  await hf.transaction(async (tx) => {
    await fence(hf, tx, lock)
    const { context } = await shop.replica.put(tx, 'cart', 'ada', 'soup')
    await note(tx, 'given', JSON.stringify({ key, context, id: String(id), token: String(lock.token) }))
    // The worker does not see these before the dump, which blocks this process.
    await shop.checkout.start(tx, 'new', { id: 'new' })
    await shop.checkout.get('signalled').signal(tx, 'approved', null)
    await shop.checkout.get('cancelled').cancel(tx)
    await shop.orders.publish(tx, 'placed', { key: 'parked', name: 'unsent' })
  })
  const file = new URL(`dumps/${manifest.version}.${dialect}.sql`, import.meta.url)
  const rows = dump().replaceAll(`${hostname()}:`, 'host:')
  writeFileSync(file, rows + (await resumeTransfers()), { flag: 'wx' })
  end.abort()
  await lock.release()
  await hf.close()
}

const output = (program: string, ...args: string[]) => execFileSync(program, args, { encoding: 'utf8' })

await using server = await startPostgres({}, debianPostgres())
await freeze('postgres', server.url, () =>
  output(join(debianPostgres(), 'pg_dump'), '--no-owner', '--rows-per-insert=1000', server.url)
    // The test sends the dump through a driver, which does not know the commands of psql.
    .replace(/^(--.*|\\.*)?\n/gm, ''),
)
const folder = tempFolder('frozen')
await freeze('sqlite', `sqlite:${folder.file('db')}`, () => output('sqlite3', folder.file('db'), '.dump'))
folder.remove()

for (const migration of migrations) {
  for (const dialect of ['postgres', 'sqlite'] as const) {
    const file = new URL(`../../migrations/versions/${migration.version}.${dialect}.sql`, import.meta.url)
    if (!existsSync(file)) writeFileSync(file, `${migration[dialect].join(';\n')};\n`)
  }
}
