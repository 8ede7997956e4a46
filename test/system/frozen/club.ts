/**
 * The work that only the dumps of 0.2.0 and later have, because it needs the columns of schema version 2. If the API
 * changes, adapt the calls, but keep all names.
 */
import type { Holdfast, OwnTransaction } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { createIdGenerator } from 'holdfast/id'
import { createLocks } from 'holdfast/lock'
import * as v from 'valibot'
import { DAY_MS, kept, note } from './shop.ts'

export function openClub(hf: Holdfast<OwnTransaction>) {
  const ofMember = { subject: (member: string) => member, ...kept }
  const hold = hf.saga(
    'hold',
    (s, member: string) => {
      s.report({ url: `https://pay.example/${member}` })
      return s.receive('paid')
    },
    { compensate: (tx, member) => note(tx, `club release ${member}`), ...ofMember },
  )
  const limitOf = (member: string) => (member === 'ada' ? 2 : 1)
  const digest = hf.job(
    'digest',
    async (member: string, { tick, transaction }) => {
      await transaction('send', (tx) => note(tx, `club ${tick ? 'tick' : 'digest'} ${member}`))
    },
    {
      key: (member) => member,
      concurrencyPerKey: limitOf,
      ratePerKey: { limit: limitOf, perMs: 1_000 },
      ...ofMember,
    },
  )
  const members = hf.topic('members', {
    events: { joined: v.string() },
    key: () => 'club',
    subject: (member) => member,
    retentionMs: false,
  })
  const greet = members.consumer('greet', { joined: () => {} })
  const locks = createLocks(hf)

  return {
    hold,
    digest,
    members,
    work: [hold, digest, greet],
    /** Its counter has a stored key. */
    ids: createIdGenerator(hf, { counter: { name: 'members' } }),
    /** The lock fences this transaction by itself. */
    audit: () => locks.withLock('audit', () => hf.transaction((tx) => note(tx, 'club audit'))),
    erase: (subject: string) =>
      createAdmin(hf).run({ action: 'data.erase', filter: { subject } }, { actor: 'ada' }),
  }
}

/** Leaves a history with an erased event, two holds, a delayed job and a schedule. Returns an id that it has issued. */
export async function fillClub(hf: Holdfast<OwnTransaction>): Promise<{ id: string; sequence: string }> {
  const { hold, digest, members, work, ids, audit, erase } = openClub(hf)
  for (const member of ['ada', 'bob', 'eve']) await members.publish(hf, 'joined', member)
  await hold.start(hf, 'ada', { id: 'hold ada' })
  await digest.start(hf, 'ada', { delayMs: DAY_MS })
  await digest.start(hf, 'bob', { id: 'digest bob' })
  for (const member of ['ada', 'bob']) await digest.schedule(hf, member, { id: member, cron: '0 4 * * *' })
  await hf.worker(work).drain()
  await erase('eve')
  await audit()

  // No worker sees this saga before the dump, so only its row says that it has a compensation.
  await hold.start(hf, 'cy', { id: 'hold cy' })

  const id = await ids.next()
  return { id: String(id), sequence: String(ids.decode(id).sequence) }
}
