import type { ConflictSelection, ConflictSummary } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { amount } from '../format.ts'
import { Breadcrumb, Causes, Facts, Heading, Headline, Panel, Payload, Time } from '../parts/basics.tsx'
import { Chips, KeyLink, SearchBox } from '../parts/filters.tsx'
import { Pager } from '../parts/pager.tsx'
import { Empty, Loaded } from '../parts/states.tsx'
import { Table } from '../parts/table.tsx'
import { href, hrefWith, type Params, queryOf } from '../route.ts'
import { useRead } from '../use-read.ts'

const DECISIONS: Record<ConflictSummary['decision'], string> = {
  value: 'The policy resolved the conflict to one value',
  deleted: 'The policy deleted the record',
  siblings: 'All versions were kept for your code to merge',
  failed: 'The merge function failed',
}

export function ReplicasScreen({ params }: { params: Params }) {
  const read = useRead('replicas')
  const ago = (ms: number | null) => (ms === null ? 'never' : `${printAge(ms)} ago`)
  return (
    <>
      <Heading title="Replicas">
        Other stores that hold the same records, and conflicts between concurrent writes.
      </Heading>
      <Loaded read={read} absent={<Empty title="This store is not a replica" />}>
        {({ replica, staleMs, peers, records }) => (
          <>
            <Facts
              facts={{
                'This replica': replica,
                Records: amount(records),
                'Maximum staleness':
                  staleMs === null
                    ? 'unknown until this replica has pulled from every peer'
                    : printAge(staleMs),
              }}
            />
            <Panel title="Peers" hint="A replica has caught up when it has all of its peer’s changes">
              <Table
                rows={peers}
                idOf={(peer) => peer.replica}
                empty="No peers"
                columns={[
                  { title: 'Replica', kind: 'text', cell: (peer) => peer.replica },
                  { title: 'Last message', kind: 'number', cell: ({ heardAgoMs }) => ago(heardAgoMs) },
                  {
                    title: 'Caught up with peer',
                    hint: 'This replica has all changes that the peer had at this time',
                    kind: 'number',
                    cell: ({ pulledAgoMs }) => ago(pulledAgoMs),
                  },
                  {
                    title: 'Peer caught up',
                    hint: 'The peer has all changes that this replica had at this time',
                    kind: 'number',
                    cell: ({ hasOursAgoMs }) => ago(hasOursAgoMs),
                  },
                ]}
              />
            </Panel>
            <Conflicts params={params} />
          </>
        )}
      </Loaded>
    </>
  )
}

function Conflicts({ params }: { params: Params }) {
  const read = useRead('conflicts', queryOf<ConflictSelection>(params, ['collection', 'key']))
  return (
    <Panel title="Conflicts" hint="Newest first">
      <div class="filters">
        <SearchBox label="Filter by exact key" value={params.key} hrefFor={(key) => hrefWith({ key })} />
        <Chips names={['collection']} />
      </div>
      <Loaded read={read}>
        {(page) => (
          <>
            <Table
              rows={page.items}
              idOf={({ id }) => id}
              hrefOf={({ id }) => href('replicas', { id })}
              empty="No conflicts match"
              columns={[
                { title: 'Key', kind: 'id', cell: ({ key }) => key },
                { title: 'Outcome', kind: 'text', cell: ({ decision }) => DECISIONS[decision] },
                {
                  title: 'Collection',
                  cell: ({ collection }) => <a href={hrefWith({ collection })}>{collection}</a>,
                },
                { title: 'Policy', cell: ({ policy }) => policy },
                { title: 'Found', kind: 'number', cell: ({ atMs }) => <Time atMs={atMs} /> },
              ]}
            />
            <Pager page={page} noun="conflict" />
          </>
        )}
      </Loaded>
    </Panel>
  )
}

export function ConflictScreen({ id }: { id: string }) {
  const read = useRead('conflict', id)
  return (
    <>
      <Breadcrumb>{id}</Breadcrumb>
      <Loaded read={read} absent={<Empty title="This conflict does not exist" />}>
        {({ collection, key, policy, decision, atMs, sides, values, error }) => (
          <>
            <Headline tone={error ? 'bad' : 'plain'} state="Conflict" reason={DECISIONS[decision]}>
              <Facts
                facts={{
                  Collection: collection,
                  Key: <KeyLink view="replicas" name={key} params={{ collection }} />,
                  Policy: policy,
                  Found: <Time atMs={atMs} />,
                }}
              />
            </Headline>
            {error && <Causes error={error} />}
            <div class="pair">
              {sides.map(({ replica, at, value }) => (
                <Panel key={replica + at} title={`Written in ${replica}`}>
                  {value ? <Payload content={value} /> : <p class="note">Deleted the record.</p>}
                </Panel>
              ))}
            </div>
            {values.length > 0 && (
              <Panel title="Kept">
                {values.map((value) => (
                  <Payload key={value.text} content={value} />
                ))}
              </Panel>
            )}
          </>
        )}
      </Loaded>
    </>
  )
}
