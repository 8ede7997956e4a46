import { useRef } from 'preact/hooks'
import type {
  DeliveryOverview,
  MessageQuery,
  MessageState,
  OutboxView,
  WaitingMessage,
} from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { inboxSource } from '../../../messaging/consumer-id.ts'
import { ActionButton, Remedies } from '../actions/actions.tsx'
import { asShown, isWhole } from '../actions/bulk.tsx'
import { amount, capitalized } from '../format.ts'
import {
  Badge,
  Breadcrumb,
  Causes,
  Facts,
  Heading,
  Headline,
  Panel,
  Payload,
  Time,
} from '../parts/basics.tsx'
import { Chips, KeyLink, MatchNotice, SearchBox } from '../parts/filters.tsx'
import { Pager } from '../parts/pager.tsx'
import { Empty, Loaded } from '../parts/states.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { href, hrefWith, type Params, queryOf } from '../route.ts'
import { pollIntervalOf, useRead } from '../use-read.ts'

const STATES: Record<MessageState, string> = {
  ready: 'Committed, and waiting for a worker',
  blocked: 'Rejected by the broker, or behind a rejected message',
  delayed: 'Scheduled for a later time',
  queued: 'In the queue, and waiting for a consumer',
  parked: 'Set aside by a consumer, because the key is failing or busy',
}

const REQUESTS = { retry: 'Retry requested', 'give-up': 'Move requested' } as const

const LAG: Column<{ oldestAgeMs: number }> = {
  title: 'Lag',
  kind: 'number',
  hint: 'Age of the oldest waiting message',
  cell: ({ oldestAgeMs }) => (oldestAgeMs > 0 ? printAge(oldestAgeMs) : '–'),
}

export function OutboxScreen({ params }: { params: Params }) {
  const query = queryOf<MessageQuery['filter']>({ state: 'ready', ...params }, [
    'state',
    'source',
    'topic',
    'key',
    'search',
  ])
  const messages = useRead('messages', query, pollIntervalOf(params))
  const { state } = query.filter
  const delivery = useRead('delivery')
  return (
    <>
      <Heading title="Outbox and queue">Messages that are committed but not yet handled.</Heading>
      <Loaded read={delivery}>{(value) => <Backlogs {...value} />}</Loaded>
      <Panel title="Waiting messages" hint={STATES[state]}>
        <div class="filters">
          <div class="tabs">
            {Object.keys(STATES).map((tab) => (
              <a key={tab} href={hrefWith({ state: tab })} aria-current={tab === state}>
                {capitalized(tab)}
              </a>
            ))}
          </div>
          <SearchBox label="Filter by key, error or payload" value={params.search} />
          <Chips names={['source', 'topic', 'key']} />
        </div>
        <Loaded read={messages}>
          {(page) => (
            <>
              <MatchNotice match={page.match} />
              {(state === 'parked' || state === 'blocked') &&
                (!isWhole(page) || page.items.some(mayBeRetried)) && (
                  <div class="bulk">
                    <ActionButton action="messages.retry" filter={asShown({ ...query.filter, state }, page)}>
                      Retry all failing messages now
                    </ActionButton>
                  </div>
                )}
              <MessageTable messages={page.items} />
              <Pager page={page} noun="message" />
            </>
          )}
        </Loaded>
      </Panel>
    </>
  )
}

function mayBeRetried({ reason, request }: WaitingMessage): boolean {
  return reason !== null && request === null
}

function Backlogs({ outboxes, queueGroups, parked }: DeliveryOverview) {
  const counts = (['ready', 'blocked', 'delayed'] as const).map(
    (state): Column<OutboxView> => ({
      title: capitalized(state),
      kind: 'number',
      hint: STATES[state],
      cell: (outbox) => (
        <a href={href('outbox', { state, source: `outbox/${outbox.name}` })}>{amount(outbox[state])}</a>
      ),
    }),
  )
  return (
    <div class="pair">
      <div class="stack">
        {outboxes && (
          <Panel title="Outboxes" hint="Not yet sent to the broker">
            <Table
              rows={outboxes}
              idOf={({ name }) => name}
              empty="All messages have reached the broker"
              columns={[{ title: 'Outbox', kind: 'text', cell: ({ name }) => name }, ...counts, LAG]}
            />
          </Panel>
        )}
        {parked && (
          <Panel title="Parked" hint="Their keys have failed, or are busy">
            <Table
              rows={parked}
              idOf={({ source, topic }) => `${source} ${topic}`}
              hrefOf={({ source, topic }) => href('outbox', { state: 'parked', source, topic })}
              empty="No parked messages"
              columns={[
                { title: 'Topic', kind: 'text', cell: ({ topic }) => topic },
                { title: 'Consumer', cell: ({ source }) => source },
                { title: 'Messages', kind: 'number', cell: ({ messages }) => amount(messages) },
                LAG,
              ]}
            />
          </Panel>
        )}
      </div>
      {queueGroups && (
        <Panel title="Queue" hint="Not yet handled by a consumer">
          <Table
            rows={queueGroups}
            idOf={({ group, topic }) => JSON.stringify([group, topic])}
            hrefOf={({ group, topic }) =>
              href('outbox', { state: 'queued', source: inboxSource(group), topic })
            }
            empty="No consumer uses the queue in this store"
            columns={[
              { title: 'Topic', kind: 'text', cell: ({ topic }) => topic },
              { title: 'Consumer', cell: ({ group }) => group },
              { title: 'Waiting', kind: 'number', cell: ({ backlog }) => amount(backlog) },
              LAG,
            ]}
          />
        </Panel>
      )}
    </div>
  )
}

export function MessageTable({ messages }: { messages: readonly WaitingMessage[] }) {
  return (
    <Table
      rows={messages}
      idOf={({ id }) => id}
      hrefOf={({ id }) => href('outbox', { id })}
      empty="No messages match"
      columns={[
        { title: 'Key or id', kind: 'id', cell: ({ key, messageId }) => key || messageId },
        {
          title: 'Reason',
          kind: 'text',
          cell: ({ request, why }) => (
            <>
              {request && <Badge tone="busy">{REQUESTS[request]}</Badge>} {capitalized(why)}
            </>
          ),
        },
        { title: 'Topic', cell: ({ topic }) => topic },
        { title: 'In', cell: ({ source }) => source },
        { title: 'Since', kind: 'number', cell: ({ sinceMs }) => <Time atMs={sinceMs} /> },
        {
          title: 'Filter',
          kind: 'action',
          cell: ({ key, state }) =>
            key && (
              <KeyLink view="outbox" name={key} params={{ state }}>
                This key
              </KeyLink>
            ),
        },
      ]}
    />
  )
}

export function MessageScreen({ id }: { id: string }) {
  const read = useRead('message', id)
  const seen = useRef<WaitingMessage | undefined>(undefined)
  seen.current = read.value ?? (seen.current?.id === id ? seen.current : undefined)
  return (
    <>
      <Breadcrumb>{seen.current?.messageId}</Breadcrumb>
      <Loaded read={read} absent={<Gone message={seen.current} />}>
        {(message) => (
          <>
            <Headline
              tone={mayBeRetried(message) ? 'warn' : 'busy'}
              state={message.request ? REQUESTS[message.request] : capitalized(message.state)}
              reason={capitalized(message.why)}
            >
              <Facts
                facts={{
                  Topic: message.topic,
                  Key: message.key && <a href={href('search', { text: message.key })}>{message.key}</a>,
                  In: message.source,
                  Since: <Time atMs={message.sinceMs} />,
                  Due: message.dueAtMs ? <Time atMs={message.dueAtMs} /> : null,
                  'Failed attempts': message.attempts,
                }}
              />
            </Headline>
            {message.error && message.request !== 'give-up' && (
              <Panel title="Actions">
                <Remedies
                  id={id}
                  actions={message.request ? ['messages.give-up'] : ['messages.retry', 'messages.give-up']}
                />
              </Panel>
            )}
            {message.error && <Causes error={message.error} />}
            <div class="pair">
              <Panel title="Payload">
                <Payload content={message.payload} />
              </Panel>
              <Panel title="Headers">
                <Payload content={message.headers} />
              </Panel>
            </div>
          </>
        )}
      </Loaded>
    </>
  )
}

/** `message` is what the page showed last. It is undefined if the message was gone before the page was opened. */
function Gone({ message }: { message: WaitingMessage | undefined }) {
  const name = message?.key || message?.messageId
  return (
    <Empty title="This message is no longer waiting here">
      {name === undefined ? (
        'Search for its key to follow it.'
      ) : (
        <>
          Look for it among{' '}
          <a href={href('dead-letters', { search: name, match: 'exact' })}>the dead letters of “{name}”</a>,
          or <a href={href('search', { text: name })}>search everywhere</a>.
        </>
      )}
    </Empty>
  )
}
