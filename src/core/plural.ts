/** Returns a count with its noun, such as "1 row" or "2 rows". The noun must have a regular plural. */
export function plural(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}
