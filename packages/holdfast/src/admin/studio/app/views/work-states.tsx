import type { SagaAction, SagaState, SagaSummary, SagaWait } from '../../../api/model.ts'
import { Badge, type Tone } from '../parts/basics.tsx'

/** The states in the order in which work passes them, with the actions that a list offers. */
export const STATES: Record<SagaState, { title: string; tone: Tone; actions: readonly SagaAction[] }> = {
  scheduled: { title: 'Scheduled', tone: 'plain', actions: ['sagas.run', 'sagas.signal', 'sagas.cancel'] },
  queued: { title: 'Queued', tone: 'plain', actions: ['sagas.signal', 'sagas.cancel'] },
  running: { title: 'Running', tone: 'busy', actions: ['sagas.signal', 'sagas.cancel'] },
  retrying: { title: 'Retrying', tone: 'warn', actions: ['sagas.retry', 'sagas.cancel'] },
  waiting: { title: 'Waiting', tone: 'plain', actions: ['sagas.signal', 'sagas.cancel'] },
  compensating: { title: 'Compensating', tone: 'warn', actions: [] },
  stuck: { title: 'Stuck', tone: 'bad', actions: ['sagas.retry', 'sagas.skip', 'sagas.compensate'] },
  completed: { title: 'Completed', tone: 'good', actions: ['sagas.purge'] },
  failed: { title: 'Failed', tone: 'bad', actions: ['sagas.purge'] },
  cancelled: { title: 'Cancelled', tone: 'plain', actions: ['sagas.purge'] },
}

/** Jobs rarely reach the other states, so those appear only while they have work. */
export const USUAL_STATES: readonly SagaState[] = [
  'scheduled',
  'queued',
  'running',
  'retrying',
  'completed',
  'failed',
]

/** The label of each reason for waiting, most urgent first. */
export const WAITS: Record<SagaWait, string> = {
  retry: 'a retry',
  code: 'matching code',
  reply: 'a reply',
  signal: 'a signal',
  child: 'a child',
  timer: 'a timer',
}

/** A business refusal is a result, so it gets no colour. */
export function statusOf({ state, cause }: SagaSummary): { title: string; tone: Tone } {
  return state === 'failed' && cause === null ? { ...STATES.failed, tone: 'plain' } : STATES[state]
}

export function StatusBadge({ saga }: { saga: SagaSummary }) {
  const { title, tone } = statusOf(saga)
  return <Badge tone={tone}>{title}</Badge>
}
