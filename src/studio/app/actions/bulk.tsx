import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import type { ActionName, DeadLetterViewFilter, Page, WorkSelection } from '../../../admin/model.ts'
import { amount } from '../format.ts'
import type { Selection } from '../parts/table.tsx'
import { ActionButton } from './actions.tsx'
import { wordsOf } from './words.ts'

interface BulkProps {
  readonly page: Page<unknown>
  readonly filter: DeadLetterViewFilter | WorkSelection
  readonly actions: readonly ActionName[]
  readonly noun?: string
  readonly children: (selection: Selection) => ComponentChildren
}

/**
 * Shows action buttons for the selected rows, or for all matching rows if nothing is selected. A refresh
 * never deselects a row, because an empty selection would silently extend the action to all matching rows.
 */
export function Bulk({ page, filter, actions, noun, children }: BulkProps) {
  const [ids, setIds] = useState<readonly string[]>([])
  const toggle = (id: string) => setIds(ids.includes(id) ? ids.filter((other) => other !== id) : [...ids, id])
  const target = ids.length > 0 ? { ids } : filter
  const hasTarget = Object.keys(target).length > 0
  return (
    <>
      {page.items.length > 0 && (
        <div class="bulk">
          {hasTarget ? (
            <b>{ids.length > 0 ? `${ids.length} selected` : `All ${amount(page.total)} that match`}</b>
          ) : (
            'Select rows or set a filter to act on several items.'
          )}
          {hasTarget &&
            actions.map((action) => (
              <ActionButton
                key={action}
                action={action}
                filter={target}
                noun={noun}
                onStart={() => setIds([])}
              >
                {ids.length === 0 ? labelForAll(action, noun) : undefined}
              </ActionButton>
            ))}
          {ids.length > 0 && (
            <button type="button" class="quiet" onClick={() => setIds([])}>
              Clear selection
            </button>
          )}
        </div>
      )}
      {children({ ids, toggle })}
    </>
  )
}

/**
 * Returns the label of a bulk action. "Cancel" gets a longer label, because it would seem to close the filter
 * next to it.
 */
function labelForAll(action: ActionName, given: string | undefined): string {
  const { verb, noun } = wordsOf({ action, noun: given })
  return action === 'work.cancel' ? `${verb} all matching ${noun}s` : verb
}
