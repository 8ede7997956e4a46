import type { SagaStory } from '../../../operations/model.ts'
import { ActionButton, Remedies } from '../actions/actions.tsx'
import { formatError } from '../format.ts'
import { Breadcrumb, Facts, Headline, Panel, Payload, Time } from '../parts/basics.tsx'
import { Empty, Loaded } from '../parts/states.tsx'
import { href } from '../route.ts'
import { SEARCH_POLL_MS, useRead } from '../use-read.ts'
import { MessageTable } from './outbox.tsx'
import { statusOf, WAITS } from './sagas.tsx'
import { SagaTimeline } from './timeline.tsx'

export function SagaScreen({ id }: { id: string }) {
  const read = useRead('saga', id)
  return (
    <>
      <Breadcrumb>{id}</Breadcrumb>
      <Loaded
        read={read}
        absent={
          <Empty title="This saga does not exist">
            It was never started, or it has ended and was deleted.
          </Empty>
        }
      >
        {(saga) => <Story saga={saga} />}
      </Loaded>
    </>
  )
}

function Story({ saga }: { saga: SagaStory }) {
  const { id, waitsFor, parentId, actions } = saga
  const { title, tone } = statusOf(saga)
  // Hide replies here, because the timeline already shows them as the results of their calls.
  const signals = saga.signals.filter(({ name }) => !name.startsWith('reply:'))
  return (
    <>
      <Headline tone={tone} state={title} reason={saga.why}>
        <Facts
          facts={{
            Saga: saga.name,
            'Waits for': waitsFor && WAITS[waitsFor],
            Started: <Time atMs={saga.startedAtMs} />,
            Due: saga.dueAtMs ? <Time atMs={saga.dueAtMs} /> : null,
            Ended: saga.endedAtMs && <Time atMs={saga.endedAtMs} />,
            Parent: parentId && <a href={href('sagas', { id: parentId })}>{parentId}</a>,
            Cancellation: saga.cancelRequested ? 'requested' : null,
          }}
        />
      </Headline>
      {waitsFor === 'retry' && (
        <p class="notice warn">
          The saga retries by itself, and continues when the call succeeds. Check the service that it calls.
        </p>
      )}
      {waitsFor === 'reply' && <MissingReply id={id} />}
      {actions.length > 0 && (
        <Panel title="Actions">
          <Remedies id={id} actions={actions} signalName={saga.awaitedSignals[0]} />
        </Panel>
      )}
      <div class="pair uneven">
        <Panel title="Timeline" hint={saga.hasEarlierCalls ? 'Earlier calls are not shown' : ''}>
          <SagaTimeline saga={saga} />
        </Panel>
        <div class="stack">
          {saga.input && (
            <Panel title="Input">
              <Payload content={saga.input} />
            </Panel>
          )}
          {saga.output && (
            <Panel title="Output">
              <Payload content={saga.output} />
            </Panel>
          )}
          {signals.map(({ name, sentAtMs, received, payload }) => (
            <Panel
              key={name + sentAtMs}
              title={`Signal ${name}`}
              hint={received ? 'Received' : 'Not yet received'}
            >
              {payload && <Payload content={payload} />}
            </Panel>
          ))}
        </div>
      </div>
    </>
  )
}

/** Shows failed and waiting messages that mention the saga. They usually explain why a reply is missing. */
function MissingReply({ id }: { id: string }) {
  const read = useRead('find', id, SEARCH_POLL_MS)
  return (
    <Loaded read={read}>
      {({ deadLetters, messages }) => (
        <>
          {deadLetters
            .filter(({ key }) => key === id)
            .map((letter) => (
              <div key={letter.id} class={`notice ${letter.retryRequested ? 'busy' : 'bad'}`}>
                <p>
                  <b>A message of this saga on “{letter.topic}” has failed:</b> {formatError(letter.reason)}
                  <small>
                    {letter.retryRequested
                      ? 'Its consumer retries it at the next poll.'
                      : 'It is a dead letter, and is not handled until you retry it.'}{' '}
                    <a href={href('dead-letters', { id: letter.id })}>Show the message</a>
                  </small>
                </p>
                {!letter.retryRequested && (
                  <ActionButton isPrimary action="dead-letters.retry" filter={{ ids: [letter.id] }}>
                    Retry the message
                  </ActionButton>
                )}
              </div>
            ))}
          {messages.length > 0 && (
            <Panel title="Waiting messages that mention this id">
              <MessageTable messages={messages} />
            </Panel>
          )}
          {messages.length + deadLetters.length === 0 && (
            <p class="notice plain">
              The search for this id found no waiting or failed message. Check the broker and the studio of
              the service that should reply.
            </p>
          )}
          {deadLetters.some(({ key }) => key !== id) && (
            <p class="notice warn">
              <a href={href('search', { text: id })}>Show the dead letters that mention this id</a>
            </p>
          )}
        </>
      )}
    </Loaded>
  )
}
