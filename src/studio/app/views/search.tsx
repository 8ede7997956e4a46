import { useEffect, useState } from 'preact/hooks'
import type { RecordedStep, RetainedEvent, RetainedEvents } from '../../../admin/model.ts'
import { call } from '../api.ts'
import { Heading, Panel, Time } from '../parts/basics.tsx'
import { Empty, Loaded } from '../parts/states.tsx'
import { Table } from '../parts/table.tsx'
import { href } from '../route.ts'
import { isUsed, titleOf } from '../sections.ts'
import { SEARCH_POLL_MS, useRead } from '../use-read.ts'
import { DeadLetterTable } from './dead-letters.tsx'
import { LockSummary } from './locks.tsx'
import { MessageTable } from './outbox.tsx'
import { WorkTable } from './work-list.tsx'

export function SearchScreen({ text }: { text: string }) {
  // The lookups by id and by key use an index, so their results can appear before the slower search of the
  // inputs has finished.
  const byId = useRead('work', { filter: { ids: [text] } }, SEARCH_POLL_MS).value?.items ?? []
  const byKey = useRead('work', { filter: { key: text }, limit: 20 }, SEARCH_POLL_MS).value?.items ?? []
  const read = useRead('find', text, SEARCH_POLL_MS)
  const work = read.value?.work ?? [...byId, ...byKey.filter(({ id }) => id !== text)]
  const events = useEvents(isUsed('outbox') ? text : undefined)
  const all = (view: string) => <a href={href(view, { search: text, match: 'partial' })}>Show all matches</a>
  return (
    <>
      <Heading title={`Results for “${text}”`}>
        Up to 20 of each kind. Open a row to see its details and actions.
      </Heading>
      {work.length > 0 && (
        <Panel title={titleOf('work') ?? ''} tools={all('work')}>
          <WorkTable work={work} />
        </Panel>
      )}
      <Loaded read={read}>
        {({ work: items, steps, deadLetters, messages, locks, notes }) => (
          <>
            {steps.length > 0 && <RecordedSteps steps={steps} />}
            {deadLetters.length > 0 && (
              <Panel title="Dead letters" tools={all('dead-letters')}>
                <DeadLetterTable deadLetters={deadLetters} />
              </Panel>
            )}
            {messages.length > 0 && (
              <Panel title="Waiting messages">
                <MessageTable messages={messages} />
              </Panel>
            )}
            {events.items.length > 0 && (
              <Panel title="Events with this key" hint="Newest first, while the queue retains them">
                <Table
                  rows={events.items}
                  idOf={({ messageId }) => messageId}
                  empty="No events"
                  columns={[
                    { title: 'Topic', kind: 'id', cell: ({ topic }) => topic },
                    {
                      title: 'Consumers',
                      kind: 'text',
                      cell: ({ consumers }) =>
                        consumers.map(({ group, state }) => `${group}: ${state}`).join(', ') || 'none',
                    },
                    {
                      title: 'Published',
                      kind: 'number',
                      cell: ({ publishedAtMs }) => <Time atMs={publishedAtMs} />,
                    },
                  ]}
                />
              </Panel>
            )}
            {events.status && <p role="status">{events.status}</p>}
            {locks.length > 0 && (
              <Panel title="Locks">
                <LockSummary locks={locks} />
              </Panel>
            )}
            {!events.status &&
              [items, steps, deadLetters, messages, locks, events.items].flat().length === 0 && (
                <Empty title="Nothing found">
                  The search covers {coverage()}.{' '}
                  {isUsed('outbox') &&
                    'Handled events are found by their exact key, while the queue in the database retains them.'}
                </Empty>
              )}
            {notes.map((note) => (
              <p key={note} class="muted">
                {note}
              </p>
            ))}
            {notes.length > 0 && work.length === 0 && (
              <p>
                <a href={href('work', { search: text, match: 'partial' })}>
                  Search all {titleOf('work')?.toLowerCase()}
                </a>
              </p>
            )}
          </>
        )}
      </Loaded>
    </>
  )
}

function RecordedSteps({ steps }: { steps: readonly RecordedStep[] }) {
  return (
    <Panel title="Saga steps" hint="The calls that this service has received, oldest first">
      <Table
        rows={steps}
        idOf={({ participant, sagaId, step, phase }) => JSON.stringify([participant, sagaId, step, phase])}
        empty="No steps"
        columns={[
          { title: 'Saga', kind: 'id', cell: ({ sagaId }) => sagaId },
          { title: 'Step', kind: 'text', cell: ({ step }) => step },
          { title: 'Phase', cell: ({ phase }) => phase },
          { title: 'Outcome', cell: ({ outcome, reason }) => (reason ? `${outcome}: ${reason}` : outcome) },
          { title: 'Recorded', kind: 'number', cell: ({ atMs }) => <Time atMs={atMs} /> },
        ]}
      />
    </Panel>
  )
}

function coverage(): string {
  const parts = [
    titleOf('work')?.toLowerCase() ?? '',
    ...(isUsed('outbox') ? ['dead letters', 'waiting messages'] : []),
    ...(isUsed('locks') ? ['locks'] : []),
  ]
  return new Intl.ListFormat('en-GB').format(parts)
}

const EVENTS_MAX = 50

/**
 * Searches the queue's retained events for a key. Each request scans a limited range, because the key is not
 * indexed.
 */
function useEvents(key: string | undefined): { items: readonly RetainedEvent[]; status: string } {
  const [state, setState] = useState({ items: [] as readonly RetainedEvent[], status: '' })
  useEffect(() => {
    let isMounted = true
    async function search(items: readonly RetainedEvent[], after?: string): Promise<void> {
      setState({ items, status: 'Searching handled events…' })
      const result = await call<RetainedEvents | null>({
        read: 'events',
        input: JSON.stringify({ key, after }),
      })
      if (!isMounted) return
      if (result.failure)
        return setState({ items, status: `Could not search all handled events: ${result.failure.message}.` })
      const all = [...items, ...(result.value?.items ?? [])]
      if (result.value?.next && all.length < EVENTS_MAX) return search(all, result.value.next)
      setState({ items: all, status: '' })
    }
    if (key !== undefined) search([])
    return () => {
      isMounted = false
    }
  }, [key])
  return state
}
