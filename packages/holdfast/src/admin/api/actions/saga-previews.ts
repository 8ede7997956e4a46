/** Tells an operator beforehand which sagas an action refuses, and which effects it may repeat or leave. */

import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { adviseFork, ERASED_REFUSAL, refusalToRetry } from '../../../workflows/saga/admin/operator-actions.ts'
import type { StuckReason } from '../../../workflows/saga/execution/saga-run.ts'
import { planFork } from '../../../workflows/saga/journal/fork-plan.ts'
import { readTrees } from '../../../workflows/saga/journal/journal-tree.ts'
import { effectsOf, type JournalTree } from '../../../workflows/saga/journal/retry-plan.ts'
import { type CallRow, STAGE } from '../../../workflows/saga/journal/rows.ts'
import type { ActionRequest, ItemResult } from '../model.ts'
import type { Item, Selected } from './items.ts'

const PREVIEWED = ['sagas.retry', 'sagas.fork', 'sagas.skip', 'sagas.compensate']
const JOURNALS_PER_READ = 100

export async function previewSagas(
  store: Store,
  request: ActionRequest,
  items: Item[],
): Promise<Omit<Selected, 'note'>> {
  if (!PREVIEWED.includes(request.action)) return { items }
  const refused = new Map<string, ItemResult>()
  const warnings: string[] = []
  for (let i = 0; i < items.length; i += JOURNALS_PER_READ) {
    const ids = items.slice(i, i + JOURNALS_PER_READ).map(([id]) => id)
    for (const id of await idsWhere(store, ids, sql`is_erased = 1`))
      refused.set(id, { id, outcome: 'skipped', reason: ERASED_REFUSAL })
    const debounced = await idsWhere(store, ids, sql`coalesce(debounce_key, former_debounce_key) is not null`)
    for (const tree of await readTrees(
      { store, query: store.read },
      ids.filter((id) => !refused.has(id)),
    )) {
      const { id } = tree
      const refusal = request.action === 'sagas.retry' && refusalToRetry(tree)
      if (refusal) refused.set(id, { id, outcome: 'skipped', reason: adviseFork(refusal) })
      else warnings.push(...warningsOf(request, tree, debounced.includes(id)))
    }
  }
  return { items: items.filter(([id]) => !refused.has(id)), refused: [...refused.values()], warnings }
}

async function idsWhere(store: Store, ids: readonly string[], where: Sql): Promise<string[]> {
  const rows = await store.read<{ id: string }>(
    sql`select id from ${store.table('saga')} where ${store.dialect.isOneOf(sql`id`, 'text', ids)} and ${where}`,
  )
  return rows.map(({ id }) => id)
}

function* warningsOf(
  request: ActionRequest,
  tree: JournalTree & { readonly reason: string | null },
  isDebounced: boolean,
): Generator<string> {
  const { id, state } = tree
  // A stuck saga that resumes keeps its place before the newer sagas of its key.
  if (isDebounced && (request.action === 'sagas.fork' || state === 'failed'))
    yield `${id}: is debounced, but runs with its old input, and may overwrite the work of a newer start`
  const riskOf = risksOf(request, tree, state === 'stuck' ? JSON.parse(tree.reason ?? '{}') : {})
  for (const row of tree.calls) {
    const risk = riskOf(row)
    if (risk) for (const step of effectsOf(tree, row)) yield `${id}: "${step}" ${risk}`
  }
}

function risksOf(
  request: ActionRequest,
  { calls }: JournalTree,
  { position, phase }: Partial<StuckReason>,
): (row: CallRow) => string | false {
  switch (request.action) {
    case 'sagas.fork': {
      const kept = new Set(planFork(calls, request.from).map((row) => row.position))
      return (row) => !kept.has(row.position) && 'was not compensated, and may take effect a second time'
    }
    case 'sagas.skip': {
      const risk =
        phase === 'do' || phase === 'try'
          ? 'counts as done, whether or not it took effect'
          : `keeps its effect, without its ${phase}`
      return (row) => row.position === position && risk
    }
    case 'sagas.compensate': {
      const pivot = calls.find(({ kind, outcome }) => kind === 'pivot' && outcome !== 'refused')
      return ({ beginOrder, stage }) =>
        beginOrder >= (pivot?.beginOrder ?? Infinity) || stage === STAGE.confirmed
          ? 'keeps its effect'
          : 'keeps its effect unless it has a compensation'
    }
    default:
      return () => false
  }
}
