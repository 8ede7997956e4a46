import type { StepStatement } from '../race/suggest-preemptions.ts'

const isWrite = (step: StepStatement | undefined): boolean =>
  /^(insert|update|delete|with)\b/i.test(step?.text ?? '')

/** Keeps a request with a long loop from using all the search time. */
const WINDOWS_MAX = 20

/**
 * Returns the step counts after which a task is worth interrupting. These points are just before each series
 * of writes, and one step earlier, because ORMs reload a row before they save it. The explorer's own
 * suggestions favor early reads, and an ORM sends too many of those.
 */
export function windowsOf(steps: readonly StepStatement[]): number[] {
  const starts = steps.flatMap((step, at) => (isWrite(step) && !isWrite(steps[at - 1]) ? at : []))
  return [...new Set([...starts, ...starts.map((at) => at - 1)])].filter((at) => at > 0).slice(0, WINDOWS_MAX)
}
