import { HoldfastError } from 'holdfast/internal'

/** `line` is a position in the given `unit`. Lines start at 1. Bytes and operations start at 0. */
export function malformedHistory(line: number, problem: string, unit = 'line'): Error {
  return new HoldfastError('HISTORY_MALFORMED', { line, unit, problem })
}

export function malformedEvent(event: { readonly line?: number }, index: number, problem: string): Error {
  return malformedHistory(event.line ?? index, problem, event.line === undefined ? 'operation' : 'line')
}

export function placeOfEvent(event: { readonly line?: number }, index: number): string {
  return event.line === undefined ? `operation ${index}` : `line ${event.line}`
}

export function unknownOperation(
  operation: string,
  model: { readonly name: string; readonly operations?: readonly string[] },
  line: number,
): Error {
  return new HoldfastError('HISTORY_OPERATION', {
    line,
    operation,
    model: model.name,
    known: model.operations ?? [],
  })
}
