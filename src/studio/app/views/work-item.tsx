import { NOUNS } from '../../../admin/model/kinds.ts'
import type { SagaDeadLetter, WorkDetailsView } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { ActionButton, Remedies } from '../actions/actions.tsx'
import { capitalized } from '../format.ts'
import { Breadcrumb, Causes, Facts, Headline, Panel, Payload, Time, type Tone } from '../parts/basics.tsx'
import { Empty, Loaded } from '../parts/states.tsx'
import { href } from '../route.ts'
import { SEARCH_POLL_MS, useRead } from '../use-read.ts'
import { Attempts } from './attempts.tsx'
import { MessageTable } from './outbox.tsx'
import { WorkTimeline } from './timeline.tsx'
import { statusOf, WAITS } from './work-states.tsx'

export function WorkItemScreen({ id }: { id: string }) {
  const read = useRead('workItem', id)
  return (
    <>
      <Breadcrumb>{id}</Breadcrumb>
      <Loaded
        read={read}
        absent={
          <Empty title="No job or saga has this id">
            Either it was never started, or it finished and has been deleted.
          </Empty>
        }
      >
        {(item) => <Details item={item} />}
      </Loaded>
    </>
  )
}

/** Links to the saga's children in each state. */
function Children({ item: { id, children } }: { item: WorkDetailsView }) {
  return (
    <>
      {[...new Set(children.map(({ state }) => state))].map((state, index) => (
        <span key={state}>
          {index > 0 && ', '}
          <a href={href('work', { parent: id, state })}>
            {children.reduce((sum, group) => sum + (group.state === state ? group.count.value : 0), 0)}{' '}
            {state}
          </a>
        </span>
      ))}
    </>
  )
}

function Details({ item }: { item: WorkDetailsView }) {
  const { id, waitsFor, parentId, behindId, actions, deadLetters } = item
  const noun = NOUNS[item.type]
  const [first] = item.latestAttempts
  // Hide replies here, because the timeline already shows them as the results of their calls.
  const signals = item.signals.filter(({ name }) => !name.startsWith('reply:'))
  return (
    <>
      <Headline {...headlineOf(item)}>
        <Facts
          facts={{
            [capitalized(item.type)]: <a href={href('kind', { name: item.name })}>{item.name}</a>,
            Key: item.key && <a href={href('work', { key: item.key })}>{item.key}</a>,
            'Waiting for': waitsFor && WAITS[waitsFor],
            Created: <Time atMs={item.startedAtMs} />,
            Due: item.dueAtMs ? <Time atMs={item.dueAtMs} /> : null,
            'First attempt':
              first?.number === 1
                ? `after ${printAge(Math.max(0, first.beganAtMs - item.startedAtMs))}`
                : null,
            Ended: item.endedAtMs && <Time atMs={item.endedAtMs} />,
            Duration: item.durationMs === null ? null : printAge(item.durationMs),
            Parent: parentId && <a href={href('work', { id: parentId })}>{parentId}</a>,
            Children: item.children.length === 0 ? null : <Children item={item} />,
            Behind: behindId && <a href={href('work', { id: behindId })}>{behindId}</a>,
            Cancellation: item.cancelRequested ? 'requested' : null,
          }}
        />
      </Headline>
      {waitsFor === 'retry' && (
        <p class="notice warn">
          The {noun} retries automatically, and continues when the call succeeds. Check the service that it
          calls. Once that is fixed, click Retry to skip the delay.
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
            signalName={item.awaitedSignals[0]}
            steps={item.type === 'saga' ? [...new Set(item.timeline.flatMap(({ step }) => step || []))] : []}
            isSettled={item.endedAtMs !== null && item.cause === null}
          />
        </Panel>
      )}
      <div class="pair uneven">
        <div class="stack">
          <Story item={item} />
          {item.error && <Causes error={item.error} />}
        </div>
        <div class="stack">
          {item.input && (
            <Panel title="Input">
              <Payload content={item.input} />
            </Panel>
          )}
          {item.progress && (
            <Panel title="Progress">
              <Payload content={item.progress} />
            </Panel>
          )}
          {item.output && (
            <Panel title="Output">
              <Payload content={item.output} />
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
                    : item.endedAtMs === null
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

/**
 * Shows the history of an item. A job has a single call, which its attempts already show, so its timeline
 * lists only its transactions and its `onFailure`.
 */
function Story({ item }: { item: WorkDetailsView }) {
  const { type, timeline, latestAttempts, hasEarlierCalls } = item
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
            <Empty title="No attempts recorded" />
          ) : (
            <Attempts attempts={latestAttempts} />
          )}
        </Panel>
      )}
      {(type === 'saga' || entries.length > 0) && (
        <Panel title="Timeline" hint={hasEarlierCalls ? 'Earlier calls are not shown' : ''}>
          <WorkTimeline item={item} entries={entries} />
        </Panel>
      )}
    </>
  )
}

function headlineOf(item: WorkDetailsView): { tone: Tone; state: string; reason: string } {
  const { title, tone } = statusOf(item)
  const deadLetter = item.deadLetters.find(({ retryRequested }) => !retryRequested)
  if (deadLetter === undefined) return { tone, state: title, reason: item.why }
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

/** Shows failed and waiting messages that mention the item. They usually explain why a reply is missing. */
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
