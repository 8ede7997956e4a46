/** The parts that show all stores of `createShards`. Every other view shows the store that the URL names. */

import type { FoundItems, Overview } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { isLagUnknown, statsOf } from '../figures.ts'
import { amount } from '../format.ts'
import { Panel } from '../parts/basics.tsx'
import { Table } from '../parts/table.tsx'
import { SEARCH_POLL_MS, useRead } from '../use-read.ts'

/** Lists the stores with their state, or with their matches for `text`. */
export function StoresPanel({ stores, text }: { stores: readonly string[]; text: string | undefined }) {
  return (
    <Panel title="Stores" hint="Open a store to see its items">
      <Table
        rows={stores}
        idOf={(name) => name}
        hrefOf={(name) => `?store=${name}${location.hash}`}
        empty="No stores"
        columns={[
          { title: 'Store', kind: 'id', cell: (name) => name },
          {
            title: text ? 'Matches' : 'State',
            kind: 'text',
            cell: (name) => <Summary store={name} text={text} />,
          },
        ]}
      />
    </Panel>
  )
}

function Summary({ store, text }: { store: string; text: string | undefined }) {
  const { value, failure } = useRead(text ? 'find' : 'overview', text, SEARCH_POLL_MS, store)
  if (failure) return <b>Unavailable: {failure.message}</b>
  return <>{value && ('database' in value ? describeState(value) : describeMatches(value))}</>
}

function describeState(overview: Overview): string {
  const { lagMs } = statsOf(overview)
  if (lagMs === null || overview.failures === null) return 'Its tables cannot be read'
  const warnings = overview.warnings.filter(({ level }) => level === 'warning').length
  const lag = isLagUnknown(overview) ? 'unknown' : printAge(lagMs.value)
  return `Failures: ${amount(overview.failures.total)} · Lag: ${lag} · Warnings: ${warnings}`
}

function describeMatches({ work, steps, deadLetters, messages, locks }: FoundItems): string {
  const counts = Object.entries({
    Work: work,
    Steps: steps,
    'Dead letters': deadLetters,
    'Waiting messages': messages,
    Locks: locks,
  })
  return (
    counts.flatMap(([kind, { length }]) => (length > 0 ? `${kind}: ${length}` : [])).join(' · ') || 'None'
  )
}
