import type { ResolvedDefinition } from '../definition/definition.ts'
import type { NewItem } from '../rows/rows.ts'

/** Returns the column `kind` of a definition's items. */
export function storedKindOf({ hooks, kind }: ResolvedDefinition): NewItem['kind'] {
  return hooks === undefined ? kind : 'declared'
}
