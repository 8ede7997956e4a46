/** Tells an operator beforehand which sagas an action refuses, and which effects it may repeat or leave. */

import type { Store } from '../../../store/store.ts'
import { decide, type OperatorRequest } from '../../../workflows/saga/admin/operator-actions.ts'
import { readTrees } from '../../../workflows/saga/journal/journal-tree.ts'
import type { ItemResult } from '../model.ts'
import type { Item, Selected } from './items.ts'

const JOURNALS_PER_READ = 100

export async function previewSagas(
  store: Store,
  request: OperatorRequest,
  items: Item[],
): Promise<Omit<Selected, 'note'>> {
  const refused = new Map<string, ItemResult>()
  const warnings: string[] = []
  for (let i = 0; i < items.length; i += JOURNALS_PER_READ) {
    const ids = items.slice(i, i + JOURNALS_PER_READ).map(([id]) => id)
    for (const saga of await readTrees({ store, query: store.read }, ids)) {
      const { id } = saga
      const decision = decide(saga, request)
      if ('refusal' in decision) {
        const { refusal: reason, repeats } = decision
        refused.set(id, { id, outcome: 'skipped', reason, ...(repeats && { repeats }) })
      } else warnings.push(...decision.warnings.map((warning) => `${id}: ${warning}`))
    }
  }
  return { items: items.filter(([id]) => !refused.has(id)), refused: [...refused.values()], warnings }
}
