/**
 * The work that only the dumps of 0.3.0 and later have, because it needs the columns of schema version 3. If the API
 * changes, adapt the calls, but keep all names.
 */
import type { Holdfast, OwnTransaction } from 'holdfast'
import { DAY_MS, kept, note } from './shop.ts'

/** `send` stands for another service. It fails while the dumps are made. */
export function openPost(hf: Holdfast<OwnTransaction>, send: (letter: string) => void) {
  const deliver = hf.job(
    'deliver',
    async (letter: string, { transaction }) => {
      send(letter)
      await transaction('note', (tx) => note(tx, `post letter ${letter}`))
    },
    { key: () => 'ada', ordered: true, retry: { initialDelayMs: DAY_MS, maxDelayMs: DAY_MS }, ...kept },
  )
  const stamp = hf.batchJob(
    'stamp',
    async (tx, parcels: readonly string[]) => {
      for (const parcel of parcels) await note(tx, `post stamp ${parcel}`)
    },
    kept,
  )
  const remind = hf.job(
    'remind',
    async ({ user, day }: { user: string; day: number }, { transaction }) => {
      await transaction('note', (tx) => note(tx, `post remind ${user} ${day}`))
    },
    { key: ({ user }) => user, ratePerKey: { limit: 1, perMs: DAY_MS }, ...kept },
  )
  return { deliver, stamp, remind, work: [deliver, stamp, remind] }
}

export const stampsOf = (parcels: readonly string[]) =>
  parcels.map((input) => ({ input, id: `stamp ${input}` }))

/**
 * Leaves ordered jobs behind one that is retrying, a completed batch and a queued one, and jobs that are throttled by their
 * key's rate.
 */
export async function fillPost(hf: Holdfast<OwnTransaction>): Promise<void> {
  const { deliver, stamp, remind, work } = openPost(hf, (letter) => {
    if (letter === 'b') throw new Error('the service fails')
  })
  const remindAll = (day: number) =>
    remind.startMany(
      hf,
      ['ada', 'bob'].map((user) => ({ input: { user, day } })),
    )
  for (const letter of ['a', 'b', 'c']) await deliver.start(hf, letter)
  await stamp.startMany(hf, stampsOf(['1', '2', '3']))
  await remindAll(1)
  await hf.worker(work).drain()

  // No worker sees these before the dump.
  await deliver.start(hf, 'd')
  await stamp.startMany(hf, stampsOf(['4', '5']))
  await remindAll(2)
}
