import type { AnySaga } from '../definition/definition.ts'
import type { NewSaga } from '../rows/rows.ts'

/** Returns the column `kind` of a definition's sagas. */
export function storedKindOf({ hooks, kind, isSchedule }: AnySaga): NewSaga['kind'] {
  if (hooks !== undefined) return 'declared'
  if (isSchedule) return 'schedule'
  return kind === 'job' ? kind : null
}
