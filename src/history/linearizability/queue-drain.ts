import { malformedHistory } from '../errors.ts'
import type { Operation } from './operation.ts'

/**
 * Expands each `drain` into steps: one dequeue per returned value, and a last dequeue that finds the queue
 * empty. The steps share the drain's time interval and take effect in order. Other operations may run between
 * them. See `docs/design/0019-draining-a-queue.md`.
 *
 * A drain without a response may have removed all remaining values. It therefore becomes one optional
 * dequeue per remaining value. Only the earliest such drain is expanded, because later drains would add
 * no new possibilities.
 * @throws HISTORY_MALFORMED if the result of a drain is not a list of values
 */
export function stepsOfDrains(operations: readonly Operation[], unit: string): readonly Operation[] {
  if (!operations.some(({ f }) => f === 'drain')) return operations
  const steps: Operation[] = []
  let left = 0
  let unanswered: Operation | undefined
  for (const operation of operations) {
    const { f, known, output } = operation
    if (f !== 'drain') steps.push(operation)
    else if (known) steps.push(...stepsOf(operation, unit))
    else if (unanswered === undefined || operation.invokedAt < unanswered.invokedAt) unanswered = operation
    if (f === 'enqueue') left++
    else if (known && f === 'drain') left -= (output as unknown[]).length
    else if (known && !isNothing(output)) left--
  }
  if (unanswered !== undefined) {
    for (; left > 0; left--) steps.push({ ...unanswered, f: 'dequeue', partOf: unanswered })
  }
  return steps
}

function stepsOf(drain: Operation, unit: string): Operation[] {
  if (!Array.isArray(drain.output) || drain.output.some(isNothing)) {
    throw malformedHistory(
      drain.completedLine,
      'a drain must return the list of dequeued values, or [] if the queue was empty',
      unit,
    )
  }
  let after: Operation | undefined
  return [...drain.output, null].map((output: unknown) => {
    const step: Operation = {
      ...drain,
      f: 'dequeue',
      input: null,
      output,
      partOf: drain,
      ...(after && { after }),
    }
    after = step
    return step
  })
}

function isNothing(value: unknown): boolean {
  return value === null || value === undefined
}
