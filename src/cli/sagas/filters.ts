import { HoldfastError } from '../../core/errors.ts'
import { actOnAll } from '../../operations/actions.ts'
import { findSagas } from '../../operations/named-sagas.ts'
import { SAGA_STATES } from '../../operations/targets.ts'
import type { SagaFilter } from '../../saga/queries.ts'
import type { SagaState } from '../../saga/rows.ts'
import type { Store } from '../../store/index.ts'
import { actorOf } from '../actor.ts'
import { parseAge } from '../age.ts'
import { usageError } from '../cli-error.ts'
import { type Given, hasFlag, type OptionSpec, textValue } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'

export const STATES: readonly SagaState[] = [
  'running',
  'undoing',
  'stuck',
  'completed',
  'failed',
  'cancelled',
]

export const FILTERS: Readonly<Record<string, OptionSpec>> = {
  name: { type: 'string', value: 'NAME', summary: 'only sagas of this name' },
  state: { type: 'string', value: 'STATE', summary: `only in this state: ${STATES.join(', ')}` },
  'older-than': { type: 'string', value: 'AGE', summary: 'only those started longer ago: 90s, 15m, 36h, 7d' },
}

export const BULK: Readonly<Record<string, OptionSpec>> = {
  ...STORE_OPTIONS,
  ...FILTERS,
  all: { type: 'boolean', summary: 'every saga to which it applies; needed when nothing else says which' },
  'dry-run': { type: 'boolean', summary: 'say which it would be, and do nothing' },
}

type BulkAction = 'sagas.cancel' | 'sagas.retry' | 'sagas.purge'

/** Returns the ids of the changed sagas. `filter` comes from `chosen`, so it is empty only with --all. */
export async function changeSagas(
  given: Given,
  store: Store,
  action: BulkAction,
  filter: SagaFilter,
): Promise<string[]> {
  const all = hasFlag(given, 'all')
  const changed: string[] = []
  const options = { actor: actorOf(given), dryRun: hasFlag(given, 'dry-run') }
  for await (const ids of actOnAll(store, { action, filter: all ? { all } : filter }, options))
    changed.push(...ids)
  return changed
}

/** @throws SAGA_NOT_FOUND, SAGA_STATE if the action does not apply to a saga that was named */
export async function checkNamed(store: Store, action: BulkAction, { ids }: SagaFilter): Promise<void> {
  if (ids === undefined) return
  const states = SAGA_STATES[action]
  for (const { id, state } of await findSagas(store, ids)) {
    if (!states.includes(state))
      throw new HoldfastError('SAGA_STATE', {
        reason: `saga "${id}" is ${state}, not ${states.join(' or ')}`,
      })
  }
}

/** @throws CliError when nothing says which sagas */
export function chosen(given: Given): SagaFilter {
  const filter = readFilter(given)
  const all = hasFlag(given, 'all')
  if (Object.keys(filter).length === 0 && !all)
    throw usageError('nothing says which sagas: give an id, --name, --state, --older-than or --all')
  if (Object.keys(filter).length > 0 && all)
    throw usageError('--all means every saga: leave the other filters out')
  return filter
}

export function readFilter(given: Given): SagaFilter {
  const name = textValue(given, 'name')
  const state = textValue(given, 'state')
  const olderThan = textValue(given, 'older-than')
  if (state !== undefined && !STATES.includes(state as SagaState))
    throw usageError(`--state must be one of ${STATES.join(', ')}, got "${state}"`)
  return {
    ...(given.positionals.length > 0 && { ids: given.positionals }),
    ...(name !== undefined && { name }),
    ...(state !== undefined && { state: state as SagaState }),
    ...(olderThan !== undefined && { olderThanMs: parseAge('older-than', olderThan) }),
  }
}
