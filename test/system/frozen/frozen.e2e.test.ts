/** Every version must finish the work that released versions have left. Never edit a dump, or make it again. */

import { type Holdfast, holdfast, type OwnTransaction } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { createLocks, fence } from 'holdfast/lock'
import { advance } from 'holdfast/testing'
import { expect, it, onTestFinished } from 'vitest'
import { freshPool } from '#support/postgres'
import manifest from '../../../package.json' with { type: 'json' }
import { holdfast as command } from '../../cli/run.ts'
import { openClub } from './club.ts'
import { openPost, stampsOf } from './post.ts'
import { dumps, restore } from './restore.ts'
import { DAY_MS, note, OPTIONS, openShop, openTransfers, RECEIPT } from './shop.ts'

const EVENTS = 'handled dead parked behind unsent delayed later'.split(' ')
const SHIPPED = 'completed sleeping parent waiting signalled asking retrying delayed crashed new'.split(' ')
const RELEASED = ['cancelled', 'compensating', 'stuck']
const TRANSFERRED = ['finished', 'decided', 'later']

/** Recovery must commit the branch that has a decision, and roll back the other. */
async function recoverTransfers(hf: Holdfast<OwnTransaction>, url: string): Promise<void> {
  const bank = holdfast(url, OPTIONS)
  onTestFinished(() => bank.close())
  const { twoPhase, transfer } = openTransfers(hf, bank)
  expect((await twoPhase.prepared()).branches).toHaveLength(2)
  await twoPhase.recover({ inDoubtTimeoutMs: 0 })
  expect((await twoPhase.prepared()).branches).toEqual([])
  expect(await twoPhase.recover()).toMatchObject({ lost: [] })
  expect(await twoPhase.decisions({ finished: false })).toEqual([])
  await transfer('later')
}

it.each(['postgres', 'sqlite'])('has a dump of this version on %s', (dialect) => {
  expect(dumps).toContain(`${manifest.version}.${dialect}.sql`)
})

it.each(dumps)('migrates %s and finishes its work', async (dump) => finishWork(dump, await restore(dump)))

it.each(dumps.filter((dump) => dump.endsWith('.sqlite.sql')))(
  'imports %s into PostgreSQL and finishes its work',
  async (dump) => {
    const file = await restore(dump)
    const { url, pool, drop } = await freshPool()
    onTestFinished(drop)
    const old = holdfast(file, OPTIONS)
    onTestFinished(() => old.close())
    await old.migrate()
    expect(await command(['store', 'import', file, '--store', url])).toMatchObject({ code: 0 })
    await pool.query('create table effect (what text, detail text)')
    for (const { what, detail } of await old.transaction((tx) => tx.query('select * from effect')))
      await pool.query('insert into effect values ($1, $2)', [what, detail])
    await finishWork(dump, url)
  },
)

async function finishWork(dump: string, url: string): Promise<void> {
  const hf = holdfast(url, OPTIONS)
  onTestFinished(() => hf.close())
  await hf.migrate()
  const hasTransfers = dump.endsWith('.postgres.sql')
  if (hasTransfers) await recoverTransfers(hf, url)
  const calls = new Map<string, string | undefined>()
  const shop = openShop(hf, (what, key) => void calls.set(what, key))
  const before = new Map((await shop.effects()).map(({ what, detail }) => [what, detail]))
  const given = JSON.parse(before.get('given') as string)

  expect(await shop.request()).toEqual(RECEIPT)
  await shop.publish('handled')
  await shop.publish('later', 'parked')
  await shop.checkout.start(hf, 'completed', { id: 'completed' })
  await shop.checkout.get('waiting').signal('approved', null)
  await shop.reply(before.get('asking cook') as string)
  const [admin, operator] = [createAdmin(hf), { actor: 'ada' }]
  await admin.run({ action: 'dead-letters.retry', filter: { all: true } }, operator)
  await admin.run({ action: 'work.retry', filter: { state: 'stuck' } }, operator)
  await advance(hf.worker([...shop.work, shop.mail]), 2 * DAY_MS)

  const effects = (await shop.effects()).map(({ what }) => what)
  expect(effects).toContain('report')
  expect(effects.filter((what) => what !== 'report' && !/^(club|post) /.test(String(what))).sort()).toEqual(
    [
      ...['given', 'request', 'index last', 'asking cook', 'cancelled cook', 'cancelled withdraw'],
      ...(hasTransfers ? TRANSFERRED : []).flatMap((id) => [`transfer ${id} credit`, `transfer ${id} debit`]),
      ...EVENTS.flatMap((name) => [`billing ${name}`, `mail ${name}`]),
      ...SHIPPED.flatMap((id) => [`${id} reserve`, `${id} ship`]),
      ...RELEASED.flatMap((id) => [`${id} reserve`, `${id} release`]),
    ].sort(),
  )
  const ofOneKey = ['parked', 'behind', 'unsent', 'later'].map((name) => `billing ${name}`)
  expect([...calls.keys()].filter((what) => ofOneKey.includes(what))).toEqual(ofOneKey)
  expect(calls.get('crashed charge')).toBe(given.key)
  for (const id of SHIPPED) expect(await shop.checkout.get(id).result()).toEqual(RECEIPT)

  expect(shop.ids.decode(await shop.ids.next()).sequence).toBeGreaterThan(
    shop.ids.decode(BigInt(given.id)).sequence,
  )
  await using lock = await createLocks(hf).acquire('import')
  expect(lock.token).toBeGreaterThan(BigInt(given.token))
  await hf.transaction((tx) => fence(hf, tx, lock))
  expect((await shop.replica.get('cart', 'ada')).values).toEqual(['soup'])
  await hf.transaction((tx) => shop.replica.put(tx, 'cart', 'ada', 'curry', { context: given.context }))
  expect((await shop.replica.get('cart', 'ada')).values).toEqual(['curry'])

  if (!dump.startsWith('0.1.')) await finishClub(hf, JSON.parse(before.get('club member') as string))
  if (!/^0\.[12]\./.test(dump)) await finishPost(hf)
}

async function finishPost(hf: Holdfast<OwnTransaction>): Promise<void> {
  const sent: string[] = []
  const { deliver, stamp, work } = openPost(hf, (letter) => void sent.push(letter))
  await deliver.start(hf, 'e')
  await stamp.startMany(hf, stampsOf(['2', '5', '6']))
  await advance(hf.worker(work), 2 * DAY_MS)

  expect(sent).toEqual(['b', 'c', 'd', 'e'])
  const rows = await hf.transaction((tx) => tx.query("select what from effect where what like 'post %'"))
  expect(rows.map(({ what }) => String(what).slice('post '.length)).sort()).toEqual([
    ...[...'abcde'].map((letter) => `letter ${letter}`),
    ...['ada 1', 'ada 2', 'bob 1', 'bob 2'].map((reminder) => `remind ${reminder}`),
    ...[...'123456'].map((parcel) => `stamp ${parcel}`),
  ])
}

async function finishClub(
  hf: Holdfast<OwnTransaction>,
  given: { id: string; sequence: string },
): Promise<void> {
  const { hold, digest, members, work, ids, audit, erase } = openClub(hf)
  await ids.ready()
  expect(ids.decode(BigInt(given.id)).sequence).toBe(BigInt(given.sequence))
  expect(ids.decode(await ids.next()).sequence).toBeGreaterThan(BigInt(given.sequence))

  expect(await hold.get('hold ada').progress()).toEqual({ url: 'https://pay.example/ada' })
  // A process without the saga's code can tell only from the row that it must not simply end it.
  await createAdmin(hf).run({ action: 'work.cancel', filter: { name: 'hold' } }, { actor: 'ada' })

  await erase('bob')
  await expect(digest.get('digest bob').result()).rejects.toMatchObject({ code: 'DATA_ERASED' })
  await audit()

  const roster = members.consumer(
    'roster',
    { joined: (tx, member) => note(tx, `club roster ${member}`) },
    { from: 'beginning' },
  )
  await advance(hf.worker([...work, roster]), 2 * DAY_MS)

  const rows = await hf.transaction((tx) => tx.query("select what from effect where what like 'club %'"))
  const effects = rows.map(({ what }) => String(what).slice('club '.length))
  expect(effects).toContain('tick ada')
  expect(effects.filter((what) => what !== 'tick ada').sort()).toEqual([
    ...['audit', 'audit', 'digest ada', 'digest bob', 'member'],
    ...['release ada', 'release cy', 'roster ada'],
  ])
}
