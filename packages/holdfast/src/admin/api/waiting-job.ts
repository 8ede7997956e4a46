import type { SagaSummary } from './model/sagas.ts'

/** True for a job that waits for its time, a limit or a worker. Its `state` is `running`, which would mislead an operator. */
export function isWaitingJob({
  state,
  waitsFor,
  isJob = false,
}: Pick<SagaSummary, 'state' | 'waitsFor'> & Partial<Pick<SagaSummary, 'isJob'>>): boolean {
  return isJob && state === 'running' && waitsFor !== 'step' && waitsFor !== 'retry'
}
