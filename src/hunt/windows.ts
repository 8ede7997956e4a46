import type { StepStatement } from '../race/suggest-preemptions.ts'

const isWrite = (step: StepStatement | undefined): boolean =>
  /^(insert|update|delete|with)\b/i.test(step?.text ?? '')

/**
 * The maximum number of points at which one request is interrupted. Without a limit, a request with a long
 * loop would use all the search time.
 */
const WINDOWS_MAX = 20

/**
 * Returns promising points at which to interrupt a task. Each point is the number of steps that run before
 * the interruption. There is one point just before each series of writes. There is another point one step
 * earlier, because ORMs reload a row before they save it. The explorer's own suggestions are not enough: they
 * favor early reads, and an ORM sends too many reads to try them all.
 */
export function windowsOf(steps: readonly StepStatement[]): number[] {
  const starts = steps.flatMap((step, at) => (isWrite(step) && !isWrite(steps[at - 1]) ? at : []))
  return [...new Set([...starts, ...starts.map((at) => at - 1)])].filter((at) => at > 0).slice(0, WINDOWS_MAX)
}
