/**
 * Tells an operator in advance which items an action would skip, and which side effects it may repeat or
 * leave uncompensated.
 */

import { byIndex } from '../../store/sql/planner.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { decide, type OperatorRequest } from '../../work/operator/operator-actions.ts'
import type { JournalTree } from '../../work/replay/restart/journal-tree.ts'
import { inIndex } from '../../work/rows/conditions.ts'
import type { ItemResult } from '../model.ts'
import { readJournals } from '../paging/journals.ts'
import { LIMITED_WAITS, waitsOf } from '../queries/work-summaries.ts'
import type { Item, Selected } from './items.ts'

export async function previewWork(
  store: Store,
  request: OperatorRequest,
  items: Item[],
): Promise<Omit<Selected, 'note'>> {
  const refused = new Map<string, ItemResult>()
  const warnings: string[] = []
  for await (const item of treesOf(store, items)) {
    const { id } = item
    const decision = decide(item, request)
    if ('refusal' in decision) {
      const { refusal: reason, ...acceptable } = decision
      refused.set(id, { id, outcome: 'skipped', reason, ...acceptable })
    } else warnings.push(...decision.warnings.map((warning) => `${id}: ${warning}`))
  }
  return { items: items.filter(([id]) => !refused.has(id)), refused: [...refused.values()], warnings }
}

/**
 * Warns about sagas that cannot compensate, because they or their children are waiting for matching code. This is not
 * an error, because the cancellation takes effect once a worker has that code.
 */
export async function previewCancel(store: Store, items: Item[]): Promise<Omit<Selected, 'note'>> {
  // Usually nothing waits for code, and no journal has to be read.
  const anyWaiting = byIndex(sql`select 1 from ${store.table('work')} where ${inIndex('mismatched')} limit 1`)
  if ((await store.read(anyWaiting)).length === 0) return { items }
  const warnings: string[] = []
  for await (const item of treesOf(store, items)) {
    const waiting = findWaitingForCode(item)
    if (waiting === undefined) continue
    const subject = waiting === item ? 'waits' : `its child ${waiting.id} waits`
    warnings.push(
      `${item.id}: ${subject} for matching code, so nothing is compensated until a worker has that code; ` +
        'see "A saga waits for matching code" in docs/failures/troubleshooting.md',
    )
  }
  return { items, warnings }
}

function findWaitingForCode(item: JournalTree): JournalTree | undefined {
  if (item.waitsForCode && !item.isJob && item.calls.length > 0) return item
  return [...item.children.values()].map(findWaitingForCode).find((found) => found !== undefined)
}

/**
 * Warns about sagas that are waiting for a signal with a different name. This is not an error, because the
 * saga may receive this signal later, and only the application knows which signals it declares.
 */
export async function previewSignal(
  store: Store,
  name: string,
  items: Item[],
): Promise<Omit<Selected, 'note'>> {
  const ids = items.map(([id]) => id)
  const rows = await store.read<{ id: string; waits: string | null }>(sql`
    select id, ${LIMITED_WAITS}
    from ${store.table('work')}
    where ${store.dialect.isOneOf(sql`id`, 'text', ids)}
    order by id`)
  const warnings = rows.flatMap(({ id, waits }) => {
    const awaited = waitsOf(waits).flatMap((wait) => (wait.for === 'signal' ? wait.name : []))
    if (awaited.length === 0 || awaited.includes(name)) return []
    return `${id}: waits for the signal "${awaited.join('" or "')}", not for "${name}"`
  })
  return { items, warnings }
}

function treesOf(store: Store, items: readonly Item[]): AsyncGenerator<JournalTree> {
  return readJournals(
    store,
    items.map(([id]) => id),
  )
}
