/** Reads and changes the dead letters of a store as an operator does. */

import type { DeadLetterViewFilter } from '../../../src/admin/model/dead-letters.ts'
import type { Store } from '../../../src/store/store.ts'
import { adminOf } from '../../admin/on-store.ts'

export function deadLetters(store: Store) {
  const admin = adminOf(store, { statementTimeoutMs: 60_000 })
  const change =
    (verb: 'retry' | 'purge') =>
    async (filter: DeadLetterViewFilter | { all: true }, { dryRun = false } = {}) => {
      const { ids } = await admin.run({ action: `dead-letters.${verb}`, filter }, { actor: 'test', dryRun })
      return { count: ids.length }
    }
  return {
    /** Returns the newest 200 in full, oldest first. */
    async list(filter: DeadLetterViewFilter = {}) {
      const items = (await admin.deadLetters({ filter, limit: 200 }))?.items ?? []
      const all = await Promise.all(items.toReversed().map(({ id }) => admin.deadLetter(id)))
      return all.flatMap((one) => (one === null ? [] : { ...one, payload: one.payload.text ?? '' }))
    },
    retry: change('retry'),
    purge: change('purge'),
  }
}
