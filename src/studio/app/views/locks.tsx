import { matchesSearch } from '../../../admin/model/text.ts'
import type { FenceView, HeldLockView, LeaseView, LockEntryView, LockFilter } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { ActionButton } from '../actions/actions.tsx'
import { formatCounted } from '../format.ts'
import { Heading, Panel } from '../parts/basics.tsx'
import { MatchNotice, SearchBox } from '../parts/filters.tsx'
import { Empty, Loaded, NotInstalled } from '../parts/states.tsx'
import { Table } from '../parts/table.tsx'
import { href, type Params } from '../route.ts'
import { SEARCH_POLL_MS, useRead } from '../use-read.ts'

/** True if the filter selects a row with these names. */
type Matches = (...names: string[]) => boolean

export function LocksScreen({ params }: { params: Params }) {
  const search = params.search?.trim() ?? ''
  const read = useRead('locks', search || undefined)
  const fences = useRead('fences', undefined, SEARCH_POLL_MS).value ?? []
  const names = [
    ...(read.value?.locks ?? []).flatMap(({ name, holders }) => [
      name,
      ...holders.map(({ holder }) => holder),
    ]),
    ...fences.map(({ resource }) => resource),
  ]
  const isExact = search !== '' && (params.match ? params.match === 'exact' : names.includes(search))
  const match = isExact ? 'exact' : 'partial'
  const matches: Matches = (...texts) => (isExact ? texts.includes(search) : matchesSearch(search, ...texts))
  return (
    <>
      <Heading title="Locks and leases">
        Locks and leases expire. If a holder stops renewing, the next one takes over.
      </Heading>
      <SearchBox label="Filter by name or holder" value={search} />
      {read.value && <MatchNotice match={match} />}
      <Loaded read={read}>
        {({ locks, locksNote, leases, hasMoreLeases }) => (
          <>
            <Panel title="Locks" hint="Acquired by your code, longest held first">
              {locksNote && <p class="notice warn">{locksNote}</p>}
              {locks ? (
                <Holders locks={locks} filter={{ search, match }} matches={matches} />
              ) : (
                <NotInstalled />
              )}
            </Panel>
            <Panel title="Leases" hint="Used to divide work among the workers">
              {hasMoreLeases && <p class="notice warn">Searched only 1,000 leases.</p>}
              {leases ? (
                <Leases leases={leases.filter(({ scope, name, owner }) => matches(scope, name, owner))} />
              ) : (
                <NotInstalled />
              )}
            </Panel>
          </>
        )}
      </Loaded>
      <Fences fences={fences.filter(({ resource }) => matches(resource))} />
    </>
  )
}

function Fences({ fences }: { fences: readonly FenceView[] }) {
  if (fences.length === 0) return null
  return (
    <Panel title="Fences" hint="The 100 highest tokens. A token that is too high blocks every holder">
      <Table
        rows={fences}
        idOf={({ resource }) => resource}
        empty="No fences"
        columns={[
          { title: 'Resource', kind: 'id', cell: ({ resource }) => resource },
          { title: 'Holder', kind: 'text', cell: ({ holder }) => holder },
          { title: 'Token', kind: 'number', cell: ({ token }) => token },
          {
            title: 'Action',
            kind: 'action',
            cell: ({ resource }) => <ActionButton action="fences.reset" filter={{ ids: [resource] }} />,
          },
        ]}
      />
    </Panel>
  )
}

export function LockSummary({ locks }: { locks: readonly HeldLockView[] }) {
  return (
    <Table
      rows={locks}
      idOf={({ name }) => name}
      hrefOf={({ name }) => href('locks', { search: name })}
      empty="No held locks were found"
      columns={[
        { title: 'Lock', kind: 'id', cell: ({ name }) => name },
        {
          title: 'Holder',
          kind: 'text',
          cell: ({ holders }) => holders.map(({ holder }) => holder).join(', '),
        },
        { title: 'Waiters', kind: 'number', cell: ({ waiters }) => waiters.length },
        { title: 'Held for', kind: 'number', cell: ({ holders }) => ifKnown(holders[0]?.ageMs ?? null) },
      ]}
    />
  )
}

function Holders({
  locks,
  filter,
  matches,
}: {
  locks: readonly HeldLockView[]
  filter: LockFilter
  matches: Matches
}) {
  const rows = locks
    .flatMap(({ holders, ...lock }) => holders.map((holder) => ({ ...lock, ...holder })))
    .filter(({ name, holder }) => matches(name, holder))
  return (
    <>
      {rows.length > 0 && (
        <div class="bulk">
          {filter.search === '' ? (
            'Set a filter to release several locks.'
          ) : (
            <ActionButton action="locks.release" filter={filter}>
              Release all that match
            </ActionButton>
          )}
        </div>
      )}
      <HolderTable rows={rows} />
    </>
  )
}

function HolderTable({ rows }: { rows: readonly (Omit<HeldLockView, 'holders'> & LockEntryView)[] }) {
  return (
    <Table
      rows={rows}
      idOf={({ name, holder }) => `${name} ${holder}`}
      empty="No held locks match"
      columns={[
        {
          title: 'Lock',
          kind: 'id',
          cell: ({ name }) => <a href={href('locks', { search: name, match: 'exact' })}>{name}</a>,
        },
        { title: 'Holder', kind: 'text', cell: ({ holder }) => holder },
        { title: 'Mode', cell: ({ mode }) => mode },
        {
          title: 'Token',
          kind: 'number',
          hint: 'The fencing token increases with each new holder',
          cell: ({ token }) => token,
        },
        {
          title: 'Waiters',
          kind: 'number',
          cell: ({ waiters }) => (
            <span title={waiters.map(({ holder }) => holder).join('\n')}>{waiters.length}</span>
          ),
        },
        { title: 'Held for', kind: 'number', cell: ({ ageMs }) => ifKnown(ageMs) },
        {
          title: 'Expires in',
          kind: 'number',
          hint: 'Unless the holder renews it',
          cell: ({ leftMs }) => ifKnown(leftMs),
        },
        {
          title: 'Action',
          kind: 'action',
          cell: ({ name, holder }) => <ActionButton action="locks.release" filter={{ name, holder }} />,
        },
      ]}
    />
  )
}

function Leases({ leases }: { leases: readonly LeaseView[] }) {
  if (leases.length === 0) return <Empty title="No held leases match" />
  return (
    <>
      {[...new Set(leases.map(({ scope }) => scope))].map((scope) => (
        <LeaseScope key={scope} scope={scope} leases={leases.filter((lease) => lease.scope === scope)} />
      ))}
    </>
  )
}

function LeaseScope({ scope, leases }: { scope: string; leases: readonly LeaseView[] }) {
  return (
    <details class="fold">
      <summary>
        <code>{scope}</code>{' '}
        <span class="muted">
          {formatCounted(leases.length, 'lease')},{' '}
          {formatCounted(new Set(leases.map(({ owner }) => owner)).size, 'holder')}
        </span>
      </summary>
      <Table
        rows={leases}
        idOf={({ name }) => name}
        empty="No leases"
        columns={[
          { title: 'Lease', kind: 'id', cell: ({ name }) => name },
          { title: 'Holder', kind: 'text', cell: ({ owner }) => owner },
          {
            title: 'Epoch',
            kind: 'number',
            hint: 'Increases with each takeover',
            cell: ({ epoch }) => epoch,
          },
          {
            title: 'Expires in',
            kind: 'number',
            hint: 'Unless the holder renews it',
            cell: ({ leftMs }) => printAge(leftMs),
          },
        ]}
      />
    </details>
  )
}

function ifKnown(ms: number | null): string {
  return ms === null ? 'unknown' : printAge(ms)
}
