import { checkArguments, HoldfastError, isCount, isList, isText } from 'holdfast/internal'

/**
 * Encodes a schedule as a string. Each letter is a task, in the order of `tasks`, followed by its number of
 * steps. `r1:a2b3a` means two steps of the first task, three of the second and one of the first. A replay
 * runs any remaining steps without preemption.
 * @example
 * ```ts
 * encodeSchedule([0, 0, 1]) // 'r1:a2b'
 * ```
 */
export function encodeSchedule(choices: readonly number[]): string {
  checkArguments('encodeSchedule', isList('choices', choices))
  let text = 'r1:'
  for (let at = 0; at < choices.length;) {
    let end = at
    while (choices[end] === choices[at]) end += 1
    text += String.fromCharCode(97 + (choices[at] as number)) + (end - at === 1 ? '' : String(end - at))
    at = end
  }
  return text
}

/**
 * Returns the task index of each step.
 * @throws CONFIG_INVALID if the text is not a valid schedule for this number of tasks
 * @example
 * ```ts
 * decodeSchedule('r1:a2b', 2) // [0, 0, 1]
 * ```
 */
export function decodeSchedule(text: string, taskCount: number): number[] {
  checkArguments('decodeSchedule', isText('text', text), isCount('taskCount', taskCount, 1, 26))
  const problem = (why: string) =>
    new HoldfastError('CONFIG_INVALID', { subject: 'replay', problems: [`"${text.slice(0, 60)}" ${why}`] })
  if (!/^r1:([a-z]([1-9]\d{0,5})?)*$/.test(text))
    throw problem('is not a schedule: expected a string like r1:a2b3a')
  return [...text.slice(3).matchAll(/([a-z])(\d*)/g)].flatMap(([, letter = 'a', count]) => {
    const index = letter.charCodeAt(0) - 97
    if (index >= taskCount) throw problem(`names task ${letter}, but there are only ${taskCount} tasks`)
    return Array<number>(count ? Number(count) : 1).fill(index)
  })
}

/** Counts how often the schedule switched away from a task that could have continued. */
export function preemptions(choices: readonly number[], ready: readonly (readonly number[])[]): number {
  let count = 0
  for (let at = 1; at < choices.length; at += 1) {
    const before = choices[at - 1] as number
    if (choices[at] !== before && ready[at]?.includes(before)) count += 1
  }
  return count
}

/** True if each task ended before the next one began. */
export function isSerialOrder(choices: readonly number[]): boolean {
  const turns = choices.filter((task, at) => task !== choices[at - 1])
  return new Set(turns).size === turns.length
}
