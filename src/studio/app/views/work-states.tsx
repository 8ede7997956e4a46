import type { WorkAction, WorkState, WorkSummary, WorkWait } from '../../../admin/model.ts'
import { isForward } from '../../../work/rows/states.ts'
import { Badge, type Tone } from '../parts/basics.tsx'

/** The states in lifecycle order, each with the actions that a list of such items offers. */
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

/** The states that are always shown. The others are rare for jobs, and appear only if an item is in them. */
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

/**
 * Returns the title and colour of an item's state. A refusal is a normal business outcome, so it is not
 * coloured as an error.
 */
export function statusOf({ state, cause, cancelRequested }: WorkSummary): { title: string; tone: Tone } {
  if (cancelRequested && isForward(state)) return { title: 'Cancellation requested', tone: 'busy' }
  return state === 'failed' && cause === null ? { ...STATES.failed, tone: 'plain' } : STATES[state]
}

export function StatusBadge({ item }: { item: WorkSummary }) {
  const { title, tone } = statusOf(item)
  return <Badge tone={tone}>{title}</Badge>
}
