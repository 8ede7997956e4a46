import type { Count, KindView, WorkState } from '../../../admin/model.ts'
import { WORK_STATES } from '../../../work/rows/states.ts'
import { amount, sum } from '../format.ts'
import { hrefWith } from '../route.ts'
import { STATES, USUAL_STATES } from './work-states.tsx'

interface Props {
  readonly state: WorkState | undefined
  /** The kinds that the filter's `name` selects. */
  readonly kinds: readonly KindView[]
  /** The matches in each state as far as they are known, if the filter selects only some items of these kinds. */
  readonly counts: Partial<Record<WorkState, Count>> | undefined
}

/** Shows a tab for each state, with the number of items that it would list. */
export function WorkTabs({ state, kinds, counts }: Props) {
  const countOf = (tab: WorkState) =>
    counts ? counts[tab] : kinds.length > 0 ? countInKinds(kinds, tab) : undefined
  const tabs = WORK_STATES.filter(
    (tab) => USUAL_STATES.includes(tab) || tab === state || countInKinds(kinds, tab).value > 0,
  )
  return (
    <div class="tabs">
      <a href={hrefWith({ state: undefined })} aria-current={state === undefined}>
        All
      </a>
      {tabs.map((tab) => {
        const count = countOf(tab)
        return (
          <a key={tab} href={hrefWith({ state: tab })} aria-current={tab === state}>
            {STATES[tab].title} <span class="muted">{count && amount(count)}</span>
          </a>
        )
      })}
    </div>
  )
}

function countInKinds(kinds: readonly KindView[], state: WorkState): Count {
  return sum(kinds.flatMap(({ counts }) => counts[state] ?? []))
}
