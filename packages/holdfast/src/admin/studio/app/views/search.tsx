import { Heading, Panel } from '../parts/basics.tsx'
import { Empty, Loaded } from '../parts/states.tsx'
import { href } from '../route.ts'
import { SEARCH_POLL_MS, useRead } from '../use-read.ts'
import { DeadLetterTable } from './dead-letters.tsx'
import { LockSummary } from './locks.tsx'
import { MessageTable } from './outbox.tsx'
import { SagaTable } from './sagas.tsx'

export function SearchScreen({ text }: { text: string }) {
  const read = useRead('find', text, SEARCH_POLL_MS)
  const all = (view: string) => <a href={href(view, { search: text })}>Show all matches</a>
  return (
    <>
      <Heading title={`Results for “${text}”`}>
        Up to 20 of each kind. Open a row to see its details and actions.
      </Heading>
      <Loaded read={read}>
        {({ sagas, deadLetters, messages, locks, notes }) => (
          <>
            {sagas.length > 0 && (
              <Panel title="Sagas" tools={all('sagas')}>
                <SagaTable sagas={sagas} />
              </Panel>
            )}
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
            {locks.length > 0 && (
              <Panel title="Locks">
                <LockSummary locks={locks} />
              </Panel>
            )}
            {[sagas, deadLetters, messages, locks].flat().length === 0 && (
              <Empty title="Nothing found">
                The search covers sagas, dead letters, waiting messages and locks. Handled messages are not
                listed.
              </Empty>
            )}
            {notes.map((note) => (
              <p key={note} class="muted">
                {note}
              </p>
            ))}
          </>
        )}
      </Loaded>
    </>
  )
}
