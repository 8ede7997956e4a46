import { NOUNS } from '../../../admin/model/kinds.ts'
import type {
  Count,
  KindView,
  ListedWork,
  WorkAction,
  WorkCounts,
  WorkSelection,
  WorkState,
  WorkSummary,
} from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { isForward, WORK_STATES } from '../../../work/rows/states.ts'
import { ActionButton } from '../actions/actions.tsx'
import { Bulk, isWhole } from '../actions/bulk.tsx'
import { useSelection } from '../actions/selection.ts'
import { Heading, Time } from '../parts/basics.tsx'
import { AGES, Chips, FilterChoice, KeyLink, MatchNotice, SearchBox } from '../parts/filters.tsx'
import { Pager } from '../parts/pager.tsx'
import { Loaded } from '../parts/states.tsx'
import { type Column, type Selection, Table } from '../parts/table.tsx'
import { href, type Params, queryOf } from '../route.ts'
import { titleOf } from '../sections.ts'
import { pollIntervalOf, useRead } from '../use-read.ts'
import { STATES, StatusBadge, WAITS } from './work-states.tsx'
import { WorkTabs } from './work-tabs.tsx'

export function WorkScreen({ params }: { params: Params }) {
  const kinds = useRead('kinds').value?.filter(({ type }) => type !== 'consumer') ?? []
  const kind = kinds.find(({ name }) => name === params.name)
  return (
    <>
      <Heading title={titleOf('work') ?? ''}>
        {params.search && params.match !== 'exact' ? 'Failed work first, then the newest.' : 'Newest first.'}{' '}
        Open one to see its attempts or its timeline.{' '}
        {kind && <a href={href('kind', { name: kind.name })}>Show the charts and limits of {kind.name}</a>}
      </Heading>
      <WorkList params={params} kinds={kinds} />
    </>
  )
}

/** With `isOfOneKind`, the page belongs to one kind, so its name is not shown as a filter. */
export function WorkList({
  params,
  kinds,
  isOfOneKind,
}: {
  params: Params
  kinds: readonly KindView[]
  isOfOneKind?: true
}) {
  const query = queryOf<WorkSelection>(params, [
    'state',
    'waitsFor',
    'name',
    'key',
    'parent',
    'cause',
    'needsRepair',
    'olderThanMs',
    'search',
  ])
  const work = useRead('work', query, pollIntervalOf(params))
  // The kinds already have the counts of a filter by name and state, so only the bulk actions may need more.
  const { name: _, state, ...others } = query.filter
  const isNarrowed = Object.keys(others).length > 0
  const needsCounts =
    isNarrowed || (Boolean(params.name || state) && work.value != null && !isWhole(work.value))
  const counts = useRead(needsCounts ? 'workCounts' : undefined, query.filter, pollIntervalOf(params)).value
  const selected = kinds.filter(({ name }) => name === (params.name || name))
  const selection = useSelection(query.filter, work.value?.items)
  // Choose the noun ("job", "saga" or "item") from the rows if all matches fit on one page, and otherwise
  // from the selected kinds.
  const { items = [], next = null } = work.value ?? {}
  const noun = nounOf(items.length > 0 && next === null && !params.after ? items : selected)
  return (
    <section class="panel" aria-label="List">
      <div class="filters">
        <WorkTabs state={state} kinds={selected} counts={isNarrowed ? (counts?.states ?? {}) : undefined} />
      </div>
      <div class="filters">
        <SearchBox label="Filter by id, key, error or input" value={params.search} />
        {(params.waitsFor || selected.some(({ type }) => type === 'saga')) && (
          <FilterChoice name="waitsFor" label="Waiting for" options={WAITS} />
        )}
        {!isOfOneKind && (
          <FilterChoice
            name="name"
            label="Name"
            options={Object.fromEntries(kinds.map(({ name }) => [name, name]))}
          />
        )}
        <FilterChoice name="olderThanMs" label="Older than" options={AGES} />
        <Chips names={['needsRepair', 'cause', 'key', 'parent']} />
      </div>
      <Loaded read={work}>
        {(page) => (
          <>
            <MatchNotice match={page.match} />
            <Bulk
              noun={noun}
              page={page}
              filter={query.filter}
              selection={selection}
              actionsFor={actionsFor}
              actionsForAll={counts ? actionsForCounts(counts, state, noun) : []}
            />
            <WorkTable work={page.items} selection={selection} showsNames={!params.name} />
            <Pager page={page} noun={noun} />
          </>
        )}
      </Loaded>
    </section>
  )
}

/** Returns a noun that covers all these types. */
function nounOf(typed: readonly Pick<KindView, 'type'>[]): string {
  const [only, ...others] = new Set(typed.map(({ type }) => type))
  return only === undefined || only === 'consumer' || others.length > 0 ? 'item' : NOUNS[only]
}

function actionsFor(work: readonly WorkSummary[]): WorkAction[] {
  const sagas = work.filter(({ type }) => type === 'saga')
  const offered = actionsInStates(new Set(work.map(({ state }) => state)), {
    needsRepair: work.some(({ cause }) => cause !== null),
    hasSagas: sagas.length > 0,
  })
  const maySignal = sagas.some(
    ({ state, waitsFor, cancelRequested }) => isForward(state) && waitsFor !== 'reply' && !cancelRequested,
  )
  return offered.filter((action) => maySignal || action !== 'sagas.signal')
}

/** A search that has not reached its end may have more matches in a state than it has counted. */
function actionsForCounts(
  { states, needsRepair }: WorkCounts,
  only: WorkState | undefined,
  noun: string,
): WorkAction[] {
  const hasAny = ({ value, isCapped }: Count) => value > 0 || isCapped
  const present = WORK_STATES.filter((state) => state === (only ?? state) && hasAny(states[state]))
  return actionsInStates(new Set(present), {
    needsRepair: hasAny(needsRepair),
    hasSagas: noun === 'saga' || noun === 'item',
  })
}

function actionsInStates(
  states: ReadonlySet<WorkState>,
  { needsRepair, hasSagas }: Record<'needsRepair' | 'hasSagas', boolean>,
): WorkAction[] {
  const retry: WorkAction[] = needsRepair ? ['work.retry'] : []
  const offered = new Set([
    ...retry,
    ...WORK_STATES.flatMap((state) => (states.has(state) ? STATES[state].actions : [])),
  ])
  return [...offered].filter(
    (action) => hasSagas || (action !== 'sagas.signal' && action !== 'work.compensate'),
  )
}

interface WorkTableProps {
  readonly work: readonly ListedWork[]
  readonly selection?: Selection
  readonly showsNames?: boolean
}

/** A column appears only if a row has a value for it. */
export function WorkTable({ work, selection, showsNames = true }: WorkTableProps) {
  const columns: Column<ListedWork>[] = [
    { title: 'Id', kind: 'id', cell: ({ id }) => <span title={id}>{shortened(id)}</span> },
    { title: 'State', cell: (item) => <StatusBadge item={item} /> },
    { title: 'Name', cell: ({ name }) => (showsNames ? name : null) },
    { title: 'Key', cell: ({ key }) => (key === null ? null : <KeyLink view="work" name={key} />) },
    { title: 'Input', kind: 'text', cell: (item) => <InputAndProblem item={item} /> },
    { title: 'Attempts', kind: 'number', cell: ({ attempts }) => attempts || null },
    {
      title: 'Duration',
      kind: 'number',
      hint: 'For a running job, how long the current attempt has been running',
      cell: ({ durationMs }) => (durationMs === null ? null : printAge(durationMs)),
    },
    { title: 'Created', kind: 'number', cell: ({ startedAtMs }) => <Time atMs={startedAtMs} /> },
    { title: 'Next', kind: 'number', hint: 'When it runs next', cell: nextTime },
    { title: 'Action', kind: 'action', cell: runButton },
  ]
  return (
    <div class="dense">
      <Table
        rows={work}
        selection={selection}
        idOf={({ id }) => id}
        hrefOf={({ id }) => href('work', { id })}
        empty="Nothing matches"
        columns={columns.filter(({ cell }) => work.some((item) => cell(item) !== null))}
      />
    </div>
  )
}

/**
 * Abbreviates a long id. Keeps both ends, because ids generated at the same time may differ only at the end.
 */
function shortened(id: string): string {
  return /^[\w-]{26,}$/.test(id) ? `${id.slice(0, 6)}…${id.slice(-6)}` : id
}

function nextTime({ state, dueAtMs }: ListedWork) {
  return dueAtMs === null || state === 'queued' ? null : <Time atMs={dueAtMs} />
}

function runButton({ id, state, type }: ListedWork) {
  return state === 'scheduled' ? (
    <ActionButton action="work.run" filter={{ ids: [id] }} noun={NOUNS[type]} />
  ) : null
}

function InputAndProblem({ item: { inputStart, problem } }: { item: ListedWork }) {
  const withheld = inputStart?.withheld === 'too-large' ? 'too large to show here' : 'hidden'
  return (
    <>
      {inputStart && <code class="input">{inputStart.text ?? withheld}</code>}
      {problem && <span class="problem">{problem}</span>}
    </>
  )
}
