import { NOUNS } from '../../../api/model/kinds.ts'
import type { SagaDeadLetter, SagaDetailsView } from '../../../api/model.ts'
import { ActionButton, Remedies } from '../actions/actions.tsx'
import { capitalized, duration } from '../format.ts'
import { Breadcrumb, Causes, Facts, Headline, Panel, Payload, Time, type Tone } from '../parts/basics.tsx'
import { Empty, Loaded } from '../parts/states.tsx'
import { href } from '../route.ts'
import { SEARCH_POLL_MS, useRead } from '../use-read.ts'
import { Attempts } from './attempts.tsx'
import { MessageTable } from './outbox.tsx'
import { SagaTimeline } from './timeline.tsx'
import { statusOf, WAITS } from './work-states.tsx'

export function SagaScreen({ id }: { id: string }) {
  const read = useRead('saga', id)
  return (
    <>
      <Breadcrumb>{id}</Breadcrumb>
      <Loaded
        read={read}
        absent={
          <Empty title="Nothing has this id">It was never started, or it has ended and was deleted.</Empty>
        }
      >
        {(saga) => <Details saga={saga} />}
      </Loaded>
    </>
  )
}

function Details({ saga }: { saga: SagaDetailsView }) {
  const { id, waitsFor, parentId, actions, deadLetters } = saga
  const noun = NOUNS[saga.type]
  const [first] = saga.latestAttempts
  // Hide replies here, because the timeline already shows them as the results of their calls.
  const signals = saga.signals.filter(({ name }) => !name.startsWith('reply:'))
  return (
    <>
      <Headline {...headlineOf(saga)}>
        <Facts
          facts={{
            [capitalized(saga.type)]: <a href={href('kind', { name: saga.name })}>{saga.name}</a>,
            Key: saga.key && <a href={href('work', { key: saga.key })}>{saga.key}</a>,
            'Waits for': waitsFor && WAITS[waitsFor],
            Created: <Time atMs={saga.startedAtMs} />,
            Due: saga.dueAtMs ? <Time atMs={saga.dueAtMs} /> : null,
            'First attempt':
              first?.number === 1
                ? `after ${duration(Math.max(0, first.beganAtMs - saga.startedAtMs))}`
                : null,
            Ended: saga.endedAtMs && <Time atMs={saga.endedAtMs} />,
            Duration: saga.durationMs === null ? null : duration(saga.durationMs),
            Parent: parentId && <a href={href('work', { id: parentId })}>{parentId}</a>,
            Cancellation: saga.cancelRequested ? 'requested' : null,
          }}
        />
      </Headline>
      {waitsFor === 'retry' && (
        <p class="notice warn">
          The {noun} retries by itself, and continues when the call succeeds. Check the service that it calls.
          After a fix, Retry ends the delay.
        </p>
      )}
      {deadLetters.map((deadLetter) => (
        <FailedMessage key={deadLetter.id} deadLetter={deadLetter} />
      ))}
      {waitsFor === 'reply' && deadLetters.length === 0 && <MissingReply id={id} />}
      {actions.length > 0 && (
        <Panel title="Actions">
          <Remedies
            id={id}
            noun={noun}
            actions={actions}
            signalName={saga.awaitedSignals[0]}
            steps={saga.type === 'saga' ? [...new Set(saga.timeline.flatMap(({ step }) => step || []))] : []}
            isSettled={saga.endedAtMs !== null && saga.cause === null}
          />
        </Panel>
      )}
      <div class="pair uneven">
        <div class="stack">
          <Story saga={saga} />
          {saga.error && <Causes error={saga.error} />}
        </div>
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
          {signals.map(({ name, sentAtMs, received, refusal, payload }) => (
            <Panel
              key={name + sentAtMs}
              title={`Signal ${name}`}
              hint={
                received
                  ? 'Received'
                  : refusal
                    ? 'Set aside'
                    : saga.endedAtMs === null
                      ? 'Not yet received'
                      : 'Never received'
              }
            >
              {refusal && <p class="notice warn">{refusal}</p>}
              {payload && <Payload content={payload} />}
            </Panel>
          ))}
        </div>
      </div>
    </>
  )
}

/** The attempts of a job are its only call, so its timeline has just its transactions and its `onFailure`. */
function Story({ saga }: { saga: SagaDetailsView }) {
  const { type, timeline, latestAttempts, hasEarlierCalls } = saga
  const entries =
    type === 'saga'
      ? timeline
      : timeline.filter(({ kind }) => kind === 'job-transaction' || kind === 'compensate')
  return (
    <>
      {type !== 'saga' && (
        <Panel
          title="Attempts"
          hint={(latestAttempts[0]?.number ?? 1) > 1 ? 'Earlier attempts are not kept' : ''}
        >
          {latestAttempts.length === 0 ? (
            <Empty title="No attempt is recorded" />
          ) : (
            <Attempts attempts={latestAttempts} />
          )}
        </Panel>
      )}
      {(type === 'saga' || entries.length > 0) && (
        <Panel title="Timeline" hint={hasEarlierCalls ? 'Earlier calls are not shown' : ''}>
          <SagaTimeline saga={saga} entries={entries} />
        </Panel>
      )}
    </>
  )
}

function headlineOf(saga: SagaDetailsView): { tone: Tone; state: string; reason: string } {
  const { title, tone } = statusOf(saga)
  const deadLetter = saga.deadLetters.find(({ retryRequested }) => !retryRequested)
  if (deadLetter === undefined) return { tone, state: title, reason: saga.why }
  return {
    tone: 'bad',
    state: 'Blocked by a dead letter',
    reason: `The ${deadLetter.role} of step "${deadLetter.step}" is a dead letter: ${capitalized(deadLetter.reason)}`,
  }
}

function FailedMessage({ deadLetter }: { deadLetter: SagaDeadLetter }) {
  const { id, role, step, topic, source, retryRequested } = deadLetter
  return (
    <div class={`notice ${retryRequested ? 'busy' : 'bad'}`}>
      <p>
        <b>
          The {role} of “{step}” failed in {source}, on the topic “{topic}”.
        </b>
        <small>
          {retryRequested
            ? 'A retry is requested for the next poll.'
            : 'Fix the cause, then retry the message.'}{' '}
          <a href={href('dead-letters', { id })}>Show the dead letter</a>
        </small>
      </p>
      {!retryRequested && (
        <ActionButton isPrimary action="dead-letters.retry" filter={{ ids: [id] }}>
          Retry the message
        </ActionButton>
      )}
    </div>
  )
}

/** Shows failed and waiting messages that mention the saga. They usually explain why a reply is missing. */
function MissingReply({ id }: { id: string }) {
  const read = useRead('find', id, SEARCH_POLL_MS)
  return (
    <Loaded read={read}>
      {({ deadLetters, messages }) => (
        <>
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
          {deadLetters.length > 0 && (
            <p class="notice warn">
              <a href={href('search', { text: id })}>Show the dead letters that mention this id</a>
            </p>
          )}
        </>
      )}
    </Loaded>
  )
}
