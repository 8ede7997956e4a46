/** Returns a count with its noun, such as "1 row" or "10000+ rows". The noun must have a regular plural. */
export function plural(count: number | string, noun: string): string {
  return `${count} ${noun}${String(count) === '1' ? '' : 's'}`
}
