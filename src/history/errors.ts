import { HoldfastError } from '../core/errors.ts'

/**
 * Creates the error for an invalid history. `line` is the position of the problem, measured in `unit`. Lines
 * are numbered from 1, and bytes and operations from 0.
 */
export function malformedHistory(line: number, problem: string, unit = 'line'): Error {
  return new HoldfastError('HISTORY_MALFORMED', { line, unit, problem })
}

/**
 * Creates an error with the event's line number, or with its index if the history does not come from a file.
 */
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
