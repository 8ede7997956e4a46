import { HoldfastError } from '../core/errors.ts'

/** `unit` states what `line` counts: lines from 1, or bytes or operations from 0. */
export function malformedHistory(line: number, problem: string, unit = 'line'): Error {
  return new HoldfastError('HISTORY_MALFORMED', { line, unit, problem })
}

/** Reports the event's line, or its index if the history does not come from a file. */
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
