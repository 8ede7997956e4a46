export function malformedEvent(index: number, problem: string): Error {
  return new Error(`malformed history, ${placeOfEvent(index)}: ${problem}`)
}

export function placeOfEvent(index: number): string {
  return `operation ${index}`
}
