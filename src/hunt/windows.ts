import type { StepStatement } from '../race/interruptions.ts'

const isWrite = (step: StepStatement | undefined): boolean =>
  /^(insert|update|delete|with)\b/i.test(step?.text ?? '')

/** The limit keeps a request with a long loop from taking the budget. */
const WINDOWS_MAX = 20

/**
 * Returns the numbers of steps after which a task is worth interrupting: before each series of writes, and before the step
 * that precedes it, with which an ORM reloads the row. The explorer's own guesses favor early reads, which are many under an ORM.
 */
export function windowsOf(steps: readonly StepStatement[]): number[] {
  const starts = steps.flatMap((step, at) => (isWrite(step) && !isWrite(steps[at - 1]) ? at : []))
  return [...new Set([...starts, ...starts.map((at) => at - 1)])].filter((at) => at > 0).slice(0, WINDOWS_MAX)
}
