import type { ActionName, DeadLetterViewFilter, Page, WorkSelection } from '../../../admin/model.ts'
import { amount } from '../format.ts'
import { ActionButton } from './actions.tsx'
import type { RowSelection } from './selection.ts'
import { wordsOf } from './words.ts'

interface BulkProps<Row> {
  readonly page: Page<Row>
  readonly filter: DeadLetterViewFilter | WorkSelection
  readonly selection: RowSelection<Row>
  /** Returns the actions that apply to at least one of these rows. */
  readonly actionsFor: (rows: readonly Row[]) => readonly ActionName[]
  /** The actions that apply to at least one match. Used if the page shows only some of the matches. */
  readonly actionsForAll: readonly ActionName[]
  readonly noun?: string
}

/** Shows action buttons for the selected rows, or for all matching rows if nothing is selected. */
export function Bulk<Row extends { readonly id: string }>(props: BulkProps<Row>) {
  const { page, filter, selection, actionsFor, actionsForAll, noun } = props
  const { ids, rows, clear } = selection
  const isSelected = ids.length > 0
  if (!isSelected && page.items.length === 0) return null
  if (!isSelected && Object.keys(filter).length === 0)
    return <div class="bulk">Select rows or set a filter to act on several items.</div>
  const elsewhere = ids.filter((id) => !page.items.some((row) => row.id === id)).length
  return (
    <div class="bulk">
      <b>
        {isSelected ? `${ids.length} selected` : `All ${amount(page.total)} that match`}
        {elsewhere > 0 && `, of which ${elsewhere} not on this page`}
      </b>
      {(isSelected ? actionsFor(rows) : isWhole(page) ? actionsFor(page.items) : actionsForAll).map(
        (action) => (
          <ActionButton
            key={action}
            action={action}
            filter={isSelected ? { ids } : asShown(filter, page)}
            shown={page.total}
            noun={noun}
            onStart={clear}
          >
            {isSelected ? undefined : labelForAll(action, noun)}
          </ActionButton>
        ),
      )}
      {isSelected && (
        <button type="button" class="quiet" onClick={clear}>
          Clear selection
        </button>
      )}
    </div>
  )
}

/** True if the page shows all matches. */
export function isWhole({ items, total }: Page<unknown>): boolean {
  return !total.isCapped && total.value <= items.length
}

/** Makes an action compare the filter's text in the same way as the page has. */
export function asShown<Filter extends object>(filter: Filter, { match }: Page<unknown>): Filter {
  return { ...filter, ...(match && { match }) }
}

/**
 * Returns the label of a bulk action. "Cancel" gets a longer label, because it would seem to close the filter
 * next to it.
 */
function labelForAll(action: ActionName, given: string | undefined): string {
  const { verb, noun } = wordsOf({ action, noun: given })
  return action === 'work.cancel' ? `${verb} all matching ${noun}s` : verb
}
