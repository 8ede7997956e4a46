import type { DeadLetterDetails } from '../../../admin/model.ts'
import { Remedies } from '../actions/actions.tsx'
import { capitalized } from '../format.ts'
import { Breadcrumb, Causes, Facts, Headline, Panel, Payload, Time } from '../parts/basics.tsx'
import { Empty, Loaded } from '../parts/states.tsx'
import { href } from '../route.ts'
import { useRead } from '../use-read.ts'
import { deadLetterActions } from './dead-letters.tsx'

export function DeadLetterScreen({ id }: { id: string }) {
  const read = useRead('deadLetter', id)
  return (
    <>
      <Breadcrumb>{id}</Breadcrumb>
      <Loaded
        read={read}
        absent={
          <Empty title="This dead letter no longer exists">
            It was retried or purged. Search for its key to follow it.
          </Empty>
        }
      >
        {(deadLetter) => <Details deadLetter={deadLetter} />}
      </Loaded>
    </>
  )
}

function Details({ deadLetter }: { deadLetter: DeadLetterDetails }) {
  const { id, key, topic, cause, issues, retryRequested } = deadLetter
  return (
    <>
      <Headline
        tone={retryRequested ? 'busy' : 'bad'}
        state={retryRequested ? 'Retry requested: waiting for its consumer' : 'Dead letter'}
        reason={capitalized(deadLetter.reason)}
      >
        <Facts
          facts={{
            Key: key && <a href={href('search', { text: key })}>{key}</a>,
            Topic: topic,
            'Failed in': deadLetter.source,
            Failed: <Time atMs={deadLetter.failedAtMs} />,
            Attempts: deadLetter.attempts,
            Warning: deadLetter.isOvertaken
              ? 'Newer messages with this key have already been handled. A retry may overwrite their result.'
              : null,
            'Message id': deadLetter.messageId,
          }}
        />
      </Headline>
      <Panel
        title="Actions"
        tools={<a href={href('dead-letters', { cause, topic })}>All with this reason</a>}
      >
        <Remedies id={id} actions={deadLetterActions([deadLetter])} />
      </Panel>
      <div class="pair">
        <Panel title="Payload">
          <Payload content={deadLetter.payload} />
        </Panel>
        {issues.length > 0 ? (
          <Panel title="Why the message is invalid">
            <ul class="issues">
              {issues.map(({ path, message }) => (
                <li key={path + message}>
                  <code>{path}</code> {message}
                </li>
              ))}
            </ul>
          </Panel>
        ) : (
          <Causes error={deadLetter.error} />
        )}
      </div>
      <Panel title="Headers">
        <Payload content={deadLetter.headers} />
      </Panel>
    </>
  )
}
