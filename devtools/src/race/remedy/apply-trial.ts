import { inOneTransaction, withTaskRetry } from '../postgres/one-transaction.ts'
import { closeControl, openControl, poolOf } from '../postgres/pg-control-connection.ts'
import { createIndex, dropIndex } from '../postgres/unique-index.ts'
import { markAddedSetup, type Race, type RaceDatabase } from '../race.ts'
import { hasSqlState } from '../refusal.ts'
import { currentTask } from '../scheduler/task.ts'
import type { Trial } from './propose.ts'

/** Returns a copy of a race with the trial's transactions, retries and index added. */
export function applyPgTrial(race: Race, trial: Trial): Race {
  const { wrapped, begin, again, againOn } = trial
  const isRetryable = (error: unknown): boolean => hasSqlState(error, againOn)
  const tasks = Object.entries(race.definition.tasks).map(([name, body]) => {
    const outer = wrapped.includes(name) ? inOneTransaction(body, begin) : body
    return [
      name,
      again.includes(name) ? withTaskRetry(outer, isRetryable, () => clearRetryable(isRetryable)) : outer,
    ]
  })
  return withIndex({ ...race, definition: { ...race.definition, tasks: Object.fromEntries(tasks) } }, trial)
}

/** Returns true if the current task got a retryable database error. Also clears that error. */
function clearRetryable(isRetryable: (error: unknown) => boolean): boolean {
  const task = currentTask.getStore()
  if (task === undefined || !isRetryable(task.databaseError)) return false
  task.clearErrors()
  return true
}

/** If the trial needs a unique index, returns a copy of the race whose `setup` creates that index. */
function withIndex(race: Race, { index }: Trial): Race {
  if (index === undefined) return race
  const { definition } = race
  const setup = async (db: RaceDatabase): Promise<void> => {
    await definition.setup?.(db)
    await createIndex(db, index)
  }
  const added = definition.setup === undefined ? markAddedSetup(setup) : setup
  return { ...race, definition: { ...definition, setup: added } }
}

export async function dropPgIndex(race: Race): Promise<void> {
  const control = await openControl(poolOf(race))
  await dropIndex(control)
  await closeControl(poolOf(race), control)
}
