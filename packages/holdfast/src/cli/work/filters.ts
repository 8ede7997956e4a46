import { findWork } from '../../admin/api/actions/named-work.ts'
import { STATES_OF_ACTION } from '../../admin/api/actions/targets.ts'
import type { ActionRequest } from '../../admin/api/model/actions.ts'
import type { WorkAction, WorkSelection } from '../../admin/api/model/work-items.ts'
import type { Admin } from '../../admin/api/model.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import type { Store } from '../../store/store.ts'
import { WORK_STATES, type WorkState } from '../../work/rows/states.ts'
import { parseAge } from '../age.ts'
import { usageError } from '../cli-error.ts'
import { hasFlag, type Invocation, type OptionSpec, textValue } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { runAs } from '../with-admin.ts'

/** The group of a command. `holdfast jobs` covers jobs and the runs of schedules, and `holdfast sagas` covers all. */
export type Noun = 'job' | 'saga'

export function filterOptions(noun: Noun): Readonly<Record<string, OptionSpec>> {
  return {
    name: { type: 'string', value: 'NAME', summary: `filter by ${noun} name` },
    key: { type: 'string', value: 'KEY', summary: 'filter by the key, unique key or debounce key' },
    state: { type: 'string', value: 'STATE', summary: `filter by state: ${WORK_STATES.join(', ')}` },
    cause: {
      type: 'string',
      value: 'ID',
      summary: `only ${noun}s that gave up with this cause, as "holdfast status" prints it`,
    },
    'older-than': {
      type: 'string',
      value: 'AGE',
      summary: `only ${noun}s that started more than AGE ago, such as 90s, 15m, 36h or 7d`,
    },
  }
}

export function bulkOptions(noun: Noun): Readonly<Record<string, OptionSpec>> {
  return {
    ...STORE_OPTIONS,
    ...filterOptions(noun),
    all: { type: 'boolean', summary: `select all eligible ${noun}s; required if you pass no id or filter` },
    'dry-run': { type: 'boolean', summary: 'report the selection, and change nothing' },
  }
}

/** Applies the action to the selected items. */
export function changeWork(
  invocation: Invocation,
  admin: Admin,
  request: WorkCommand,
  filter: WorkSelection,
) {
  const selected = Object.keys(filter).length === 0 ? { all: true } : filter
  return runAs(invocation, admin, { ...request, filter: selected } as ActionRequest)
}

/** A request without its filter. */
export interface WorkCommand {
  readonly action: WorkAction
  readonly [value: string]: unknown
}

/**
 * Checks the items that the user selected by id.
 * @throws WORK_NOT_FOUND if an item does not exist
 * @throws WORK_STATE if an item's state does not allow the action
 */
export async function checkSelectedIds(
  store: Store,
  action: WorkAction,
  { ids }: WorkSelection,
  noun: Noun,
): Promise<void> {
  if (ids === undefined) return
  const states = STATES_OF_ACTION[action]
  for (const { id, state } of await findWork(store, ids)) {
    if (!states.includes(state))
      throw new HoldfastError('WORK_STATE', {
        reason: `${noun} "${id}" is ${state}, not ${states.join(' or ')}`,
      })
  }
}

/** Reads the filter of a bulk command. Requires either a filter or --all, to prevent accidents. */
export function readBulkFilter(invocation: Invocation, noun: Noun): WorkSelection {
  const filter = readWorkFilter(invocation, noun)
  const isEmpty = Object.keys(filter).every((field) => field === 'types')
  const all = hasFlag(invocation, 'all')
  if (isEmpty && !all)
    throw usageError(`no ${noun}s are selected: pass an id, --name, --state, --older-than or --all`)
  if (!isEmpty && all) throw usageError('--all cannot be combined with ids or filters')
  return filter
}

export function readWorkFilter(invocation: Invocation, noun: Noun): WorkSelection {
  const name = textValue(invocation, 'name')
  const key = textValue(invocation, 'key')
  const state = textValue(invocation, 'state')
  const cause = textValue(invocation, 'cause')
  const olderThan = textValue(invocation, 'older-than')
  if (state !== undefined && !WORK_STATES.includes(state as WorkState))
    throw usageError(`--state must be one of ${WORK_STATES.join(', ')}, got "${state}"`)
  return {
    ...(invocation.positionals.length > 0
      ? { ids: invocation.positionals }
      : noun === 'job' && { types: ['job', 'schedule'] as const }),
    ...(name !== undefined && { name }),
    ...(key !== undefined && { key }),
    ...(cause !== undefined && { cause }),
    ...(state !== undefined && { state: state as WorkState }),
    ...(olderThan !== undefined && { olderThanMs: parseAge('older-than', olderThan) }),
  }
}
