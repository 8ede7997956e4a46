import type { Count, KindView, WorkSelection, WorkState } from '../../../admin/model.ts'
import { WORK_STATES } from '../../../work/rows/states.ts'
import { amount, sum } from '../format.ts'
import { hrefWith } from '../route.ts'
import { SEARCH_POLL_MS, useRead } from '../use-read.ts'
import { STATES, USUAL_STATES } from './work-states.tsx'

interface Props {
  readonly filter: WorkSelection
  /** The kinds that the filter's `name` selects. */
  readonly kinds: readonly KindView[]
  /** The number of matches in the current tab, once it is known. */
  readonly total: Count | undefined
}

const COUNTED_MAX = 200

/** Shows a tab for each state, with the number of items that it would list. */
export function WorkTabs(props: Props) {
  const { name, state, ...others } = props.filter
  if (Object.keys(others).length > 0) return <TabsOfMatches {...props} />
  const { kinds } = props
  return <Tabs {...props} countOf={(tab) => (kinds.length > 0 ? countInKinds(kinds, tab) : undefined)} />
}

/** No index counts the matches of a filter by state. If there are many, the other tabs show a lower bound or nothing. */
function TabsOfMatches(props: Props) {
  const { state, ...filter } = props.filter
  const page = useRead('work', { filter, limit: COUNTED_MAX }, SEARCH_POLL_MS).value
  function countOf(tab: WorkState): Count | undefined {
    if (tab === state) return props.total
    if (!page) return undefined
    const value = page.items.filter((item) => item.state === tab).length
    const isCapped = page.next !== null
    return isCapped && value === 0 ? undefined : { value, isCapped }
  }
  return <Tabs {...props} countOf={countOf} />
}

function Tabs({
  filter: { state },
  kinds,
  countOf,
}: Props & { countOf: (tab: WorkState) => Count | undefined }) {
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
