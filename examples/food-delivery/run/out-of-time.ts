/** The error of a run whose services have not finished their work in time. An audit would count that work as lost. */
export function outOfTime(unfinished: string): Error {
  return new Error(
    `the run ran out of time while ${unfinished}, so it has no result; the machine may be too busy`,
  )
}
