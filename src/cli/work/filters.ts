import { type FoundWork, findWork } from '../../admin/actions/named-work.ts'
import { STATES_OF_ACTION } from '../../admin/actions/targets.ts'
import type { ActionRequest } from '../../admin/model/actions.ts'
import type { WorkAction, WorkSelection, WorkType } from '../../admin/model/work-items.ts'
import type { Admin } from '../../admin/model.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import type { Store } from '../../store/store.ts'
import { WORK_STATES, type WorkState } from '../../work/rows/states.ts'
import { parseAge } from '../age.ts'
import { usageError } from '../cli-error.ts'
import { hasFlag, type Invocation, type OptionSpec, textValue } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { DRY_RUN, runAs } from '../with-admin.ts'

/** The group of a command. `holdfast jobs` covers jobs and the runs of schedules, and `holdfast sagas` covers sagas. */
export type Noun = 'job' | 'saga'

const TYPES = { job: ['job', 'schedule'], saga: ['saga'] } as const

export function filterOptions(noun: Noun): Readonly<Record<string, OptionSpec>> {
  return {
    name: { type: 'string', value: 'NAME', summary: `filter by ${noun} name` },
    key: { type: 'string', value: 'KEY', summary: 'filter by the key, unique key or debounce key' },
    parent: { type: 'string', value: 'ID', summary: 'only the direct children of the parent with this id' },
    state: { type: 'string', value: 'STATE', summary: `filter by state: ${WORK_STATES.join(', ')}` },
    cause: {
      type: 'string',
      value: 'ID',
      summary: `only stuck or failed ${noun}s with this cause id from "holdfast status"`,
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
    'dry-run': DRY_RUN,
  }
}

/** Applies the action to the selected items. */
export function changeWork(
  invocation: Invocation,
  admin: Admin,
  request: WorkCommand,
  filter: WorkSelection,
) {
  return runAs(invocation, admin, { ...request, filter } as ActionRequest)
}

/** A request without its filter. */
export interface WorkCommand {
  readonly action: WorkAction
  readonly [value: string]: unknown
}

/**
 * Rejects an item that belongs to the other group of commands. `verb` is the second word of the command, such as `cancel`.
 * @throws WORK_STATE with the command to use instead
 */
export function checkType({ id, type }: { id: string; type: WorkType }, noun: Noun, verb: string): void {
  const actual: Noun = type === 'saga' ? 'saga' : 'job'
  if (actual === noun) return
  const remedy = ['signal', 'compensate'].includes(verb)
    ? `only a saga has the command ${verb}; see "holdfast jobs show"`
    : `use "holdfast ${actual}s ${verb}"`
  throw new HoldfastError('WORK_STATE', { reason: `"${id}" is a ${actual}, not a ${noun}; ${remedy}` })
}

/**
 * Finds the items that the user has selected by id.
 * @throws WORK_NOT_FOUND if an item does not exist
 * @throws WORK_STATE if an item is of the other type
 */
export async function findSelected(
  store: Store,
  action: WorkAction,
  { ids }: WorkSelection,
  noun: Noun,
): Promise<FoundWork[]> {
  const found = ids === undefined ? [] : await findWork(store, ids)
  for (const item of found) checkType(item, noun, action.slice(action.indexOf('.') + 1))
  return found
}

/**
 * Like `findSelected`, and also checks the states.
 * @throws WORK_STATE if an item's state does not allow the action
 */
export async function checkSelectedIds(
  store: Store,
  action: WorkAction,
  filter: WorkSelection,
  noun: Noun,
): Promise<void> {
  const states = STATES_OF_ACTION[action]
  for (const { id, state } of await findSelected(store, action, filter, noun)) {
    if (states.includes(state)) continue
    const command = noun === 'job' ? 'jobs abandon' : 'sagas compensate'
    const advice =
      action === 'work.cancel' && state === 'stuck' ? `; to end it, use "holdfast ${command}"` : ''
    throw new HoldfastError('WORK_STATE', {
      reason: `${noun} "${id}" is ${state}, not ${states.join(' or ')}${advice}`,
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
  const parent = textValue(invocation, 'parent')
  const state = textValue(invocation, 'state')
  const cause = textValue(invocation, 'cause')
  const olderThan = textValue(invocation, 'older-than')
  if (state !== undefined && !WORK_STATES.includes(state as WorkState))
    throw usageError(`--state must be one of ${WORK_STATES.join(', ')}, got "${state}"`)
  return {
    ...(invocation.positionals.length > 0 ? { ids: invocation.positionals } : { types: TYPES[noun] }),
    ...(name !== undefined && { name }),
    ...(key !== undefined && { key }),
    ...(parent !== undefined && { parent }),
    ...(cause !== undefined && { cause }),
    ...(state !== undefined && { state: state as WorkState }),
    ...(olderThan !== undefined && { olderThanMs: parseAge('older-than', olderThan) }),
  }
}
