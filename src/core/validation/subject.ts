import { checkArguments, isName } from './arguments.ts'

/** The option `subject` of a job, a saga or a topic. */
export type SubjectOption = (value: never) => string | null | undefined

/**
 * Returns the person whose data `value` has, or null for none.
 * @throws CONFIG_INVALID, or the error of the function
 */
export function subjectOf(call: string, option: SubjectOption | undefined, value: unknown): string | null {
  const subject = option?.(value as never) ?? ''
  if (subject === '') return null
  checkArguments(call, isName('the result of subject', subject, 400))
  return subject
}
