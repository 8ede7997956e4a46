import { describeLimits, lagsOf } from '../../../admin/model/kinds.ts'
import type { KindView, Lag, Overview } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { ActionButton } from '../actions/actions.tsx'
import { amount, capitalized } from '../format.ts'
import { Facts, Panel } from '../parts/basics.tsx'
import { Empty, Loaded } from '../parts/states.tsx'
import { href, type Params } from '../route.ts'
import { useRead } from '../use-read.ts'
import { BacklogNotice } from './backlog.tsx'
import { FailureGroups } from './failures.tsx'
import { HistoryPanel } from './history.tsx'
import { describeType, hrefOfState, sourceOf, Workers } from './kinds.tsx'
import { MessageTable } from './outbox.tsx'
import { ScheduleTable } from './schedules.tsx'
import { WorkList } from './work-list.tsx'

/** The page of one kind of job, saga or consumer. Only a consumer has a topic. */
export function KindScreen({ params, overview }: { params: Params; overview: Overview | undefined }) {
  const read = useRead('kinds')
  const isNamed = ({ name, formerNames, group, topic }: KindView) =>
    topic === (params.topic ?? null) && [name, group, ...formerNames].includes(params.name ?? '')
  return (
    <Loaded read={read}>
      {(kinds) => {
        const kind = kinds.find(isNamed)
        return kind ? (
          <Details kind={kind} params={params} overview={overview} />
        ) : (
          <Empty title="This store has no work with this name" />
        )
      }}
    </Loaded>
  )
}

function Details({
  kind,
  params,
  overview,
}: {
  kind: KindView
  params: Params
  overview: Overview | undefined
}) {
  const { id, name, formerNames, topic, pausedBy } = kind
  const lags = lagsOf(kind, overview?.lags ?? [])
  const failures = overview?.failures?.groups.filter((group) =>
    group.type === null ? group.name === topic : topic === null && group.name === name,
  )
  return (
    <>
      <header class="headline titled">
        <h1>{name}</h1>
        <div class="tools">
          <ConsumerActions kind={kind} />
          <ActionButton
            isPrimary={pausedBy !== null}
            action={pausedBy === null ? 'workers.pause' : 'workers.resume'}
            filter={{ ids: [id] }}
          />
        </div>
        <Facts
          facts={{
            Type: capitalized(describeType(kind)),
            Workers: <Workers kind={kind} />,
            'Paused by': pausedBy,
            Limits: describeLimits(kind).join(', ') || null,
            'Former names': formerNames.join(', ') || null,
          }}
        />
      </header>
      {kind.backlog && <BacklogNotice backlog={kind.backlog} />}
      {lags.map((lag) => (
        <LagNotice key={lag.why} lag={lag} />
      ))}
      <HistoryPanel id={id} />
      {failures && failures.length > 0 && (
        <Panel
          title="Failures"
          hint={topic === null ? 'By cause' : 'By cause, for all consumers of the topic'}
        >
          <FailureGroups groups={failures} hasMore={false} />
        </Panel>
      )}
      {topic === null ? (
        <>
          <Schedules kind={name} />
          <WorkList params={params} kinds={[kind]} isOfOneKind />
        </>
      ) : (
        <Events kind={kind} topic={topic} />
      )}
    </>
  )
}

function LagNotice({ lag: { lagMs, why, workId } }: { lag: Lag }) {
  return (
    <div class="notice warn">
      <p>
        <b>Work has been waiting for {printAge(lagMs)}.</b> {why}.
      </p>
      {workId !== null && <a href={href('work', { id: workId })}>Show the oldest</a>}
    </div>
  )
}

function ConsumerActions({
  kind: {
    name,
    formerNames: [former],
    topic,
    processes,
  },
}: {
  kind: KindView
}) {
  if (topic === null) return null
  return (
    <>
      {processes === 0 && <ActionButton action="consumers.remove" filter={{ name, topic }} />}
      {former !== undefined && (
        <ActionButton action="consumers.release" filter={{ name: former, topic }}>
          Release “{former}”
        </ActionButton>
      )}
      <ActionButton action="consumers.rename" filter={{ name, topic }} />
    </>
  )
}

const SCHEDULES_SHOWN = 5

function Schedules({ kind }: { kind: string }) {
  const schedules = useRead('schedules', { kind, limit: SCHEDULES_SHOWN + 1 }).value
  if (!schedules?.length) return null
  return (
    <Panel
      title="Schedules"
      tools={schedules.length > SCHEDULES_SHOWN && <a href={href('schedules', { kind })}>Show all</a>}
    >
      <ScheduleTable schedules={schedules.slice(0, SCHEDULES_SHOWN)} />
    </Panel>
  )
}

const EVENT_STATES = { queued: 'Queued', retrying: 'Parked', failed: 'Dead letters' } as const

/**
 * Lists a consumer's waiting events. Shows the parked ones if there are any, because they explain why the
 * others wait.
 */
function Events({ kind, topic }: { kind: KindView; topic: string }) {
  const state = kind.counts.retrying ? 'parked' : 'queued'
  const read = useRead('messages', { filter: { state, source: sourceOf(kind), topic }, limit: 20 })
  return (
    <Panel title={`${capitalized(state)} events`} hint="The oldest 20">
      <div class="filters tabs">
        {(['queued', 'retrying', 'failed'] as const).map((one) => (
          <a key={one} href={hrefOfState(kind, one)}>
            {EVENT_STATES[one]} <span class="muted">{amount(kind.counts[one] ?? 0)}</span>
          </a>
        ))}
      </div>
      <Loaded read={read}>{({ items }) => <MessageTable messages={items} />}</Loaded>
    </Panel>
  )
}
