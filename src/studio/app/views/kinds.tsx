import { describeLimits, lagsOf } from '../../../admin/model/kinds.ts'
import { isNoteworthy } from '../../../admin/model/lag.ts'
import type { KindView, Lag, WorkState } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { inboxSource } from '../../../messaging/consumer-id.ts'
import { WORK_STATES } from '../../../work/rows/states.ts'
import { amount } from '../format.ts'
import { Badge, Panel } from '../parts/basics.tsx'
import { Sparkline } from '../parts/charts.tsx'
import { Loaded } from '../parts/states.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { href } from '../route.ts'
import { useRead } from '../use-read.ts'
import { BacklogTrend } from './backlog.tsx'
import { STATES, USUAL_STATES } from './work-states.tsx'

/** The table with a row for each kind of job, saga and consumer. */
export function KindsPanel({ lags }: { lags: readonly Lag[] }) {
  const read = useRead('kinds')
  return (
    <Panel title="Work" hint="Click a name to see its charts, or a number to list the items">
      <Loaded read={read}>
        {(kinds) => (
          <div class="dense kinds">
            <Table
              rows={kinds}
              idOf={({ id }) => id}
              hrefOf={hrefOfKind}
              empty="No worker has run yet"
              columns={[
                { title: 'Name', kind: 'text', cell: (kind) => <Name kind={kind} /> },
                ...stateColumns(kinds),
                ...(kinds.some(({ backlog }) => backlog) ? [BACKLOG] : []),
                {
                  title: 'Lag',
                  kind: 'number',
                  hint: 'Longest that ready work has waited',
                  cell: (kind) => <KindLag lag={lagsOf(kind, lags)[0]} />,
                },
                { title: 'Workers', kind: 'number', cell: (kind) => <Workers kind={kind} /> },
                {
                  title: 'Last 30 min',
                  hint: 'Handled work and failed attempts per minute',
                  cell: ({ recent }) => <Sparkline {...recent} />,
                },
              ]}
            />
          </div>
        )}
      </Loaded>
    </Panel>
  )
}

const BACKLOG: Column<KindView> = {
  title: 'Backlog',
  kind: 'number',
  hint: 'Work that is due or waiting for a retry, counted once a minute',
  cell: ({ backlog }) => backlog && <BacklogTrend backlog={backlog} />,
}

export function hrefOfKind({ name, topic }: Pick<KindView, 'name' | 'topic'>): string {
  return href('kind', { name, topic: topic ?? undefined })
}

export function describeType({ type, topic }: KindView): string {
  return type === 'consumer' ? `consumer of ${topic}` : type
}

/** Returns the name under which a consumer's rows are stored. A rename does not change it. */
export function sourceOf({ group }: KindView): string {
  return inboxSource(String(group))
}

export function hrefOfState(kind: KindView, state: WorkState): string {
  if (kind.topic === null) return href('work', { name: kind.name, state })
  const place = { source: sourceOf(kind), topic: kind.topic }
  if (state === 'failed') return href('dead-letters', place)
  return href('outbox', { ...place, state: state === 'queued' ? state : 'parked' })
}

function stateColumns(kinds: readonly KindView[]): Column<KindView>[] {
  const states = WORK_STATES.filter(
    (state) => USUAL_STATES.includes(state) || kinds.some(({ counts }) => counts[state]),
  )
  return states.map((state) => {
    const { title, tone } = STATES[state]
    return {
      title,
      kind: 'number',
      cell(kind) {
        const count = kind.counts[state]
        if (count === undefined) return null
        return (
          <a
            class={`count ${tone}`}
            href={hrefOfState(kind, state)}
            aria-label={`${amount(count)} ${state} in ${kind.name}`}
          >
            {amount(count)}
          </a>
        )
      },
    }
  })
}

function Name({ kind }: { kind: KindView }) {
  return (
    <>
      <b>{kind.name}</b>
      <small>{[describeType(kind), ...describeLimits(kind)].join(' · ')}</small>
    </>
  )
}

function KindLag({ lag }: { lag: Lag | undefined }) {
  if (lag === undefined) return null
  return (
    <span title={lag.why}>
      {isNoteworthy(lag) ? <Badge tone="warn">{printAge(lag.lagMs)}</Badge> : printAge(lag.lagMs)}
    </span>
  )
}

export function Workers({ kind: { processes, pausedBy, counts } }: { kind: KindView }) {
  if (pausedBy !== null) return <Badge tone="warn">Paused</Badge>
  return processes === 0 && (counts.queued ?? counts.retrying) ? (
    <Badge tone="bad">No worker</Badge>
  ) : (
    <span>{processes}</span>
  )
}
