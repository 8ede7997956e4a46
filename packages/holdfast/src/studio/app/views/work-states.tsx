import type { WorkAction, WorkState, WorkSummary, WorkWait } from '../../../admin/model.ts'
import { Badge, type Tone } from '../parts/basics.tsx'

/** The states in the order in which work passes them, with the actions that a list offers. */
export const STATES: Record<WorkState, { title: string; tone: Tone; actions: readonly WorkAction[] }> = {
  scheduled: { title: 'Scheduled', tone: 'plain', actions: ['work.run', 'sagas.signal', 'work.cancel'] },
  queued: { title: 'Queued', tone: 'plain', actions: ['sagas.signal', 'work.cancel'] },
  running: { title: 'Running', tone: 'busy', actions: ['sagas.signal', 'work.cancel'] },
  retrying: { title: 'Retrying', tone: 'warn', actions: ['work.retry', 'work.cancel'] },
  waiting: { title: 'Waiting', tone: 'plain', actions: ['sagas.signal', 'work.cancel'] },
  compensating: { title: 'Compensating', tone: 'warn', actions: [] },
  stuck: { title: 'Stuck', tone: 'bad', actions: ['work.retry', 'work.skip', 'work.compensate'] },
  completed: { title: 'Completed', tone: 'good', actions: ['work.purge'] },
  failed: { title: 'Failed', tone: 'bad', actions: ['work.purge'] },
  cancelled: { title: 'Cancelled', tone: 'plain', actions: ['work.purge'] },
}

/** Jobs rarely reach the other states, so those appear only while they have work. */
export const USUAL_STATES: readonly WorkState[] = [
  'scheduled',
  'queued',
  'running',
  'retrying',
  'completed',
  'failed',
]

/** The label of each reason for waiting, most urgent first. */
export const WAITS: Record<WorkWait, string> = {
  retry: 'a retry',
  code: 'matching code',
  reply: 'a reply',
  signal: 'a signal',
  child: 'a child',
  timer: 'a timer',
}

/** A business refusal is a result, so it gets no colour. */
export function statusOf({ state, cause }: WorkSummary): { title: string; tone: Tone } {
  return state === 'failed' && cause === null ? { ...STATES.failed, tone: 'plain' } : STATES[state]
}

export function StatusBadge({ item }: { item: WorkSummary }) {
  const { title, tone } = statusOf(item)
  return <Badge tone={tone}>{title}</Badge>
}
