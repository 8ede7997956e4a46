import { capitalized } from './format.ts'

const PHRASES: readonly [RegExp, string][] = [
  [/^(?:Holdfast)?Error: /, ''],
  [/^it is stuck: /i, ''],
  [/^a call has failed and is retried: (?=\w+ of step )/i, ''],
  [/^(\w+ of step "[^"]*") of saga "[^"]*"/, '$1'],
  [/^do of (step "[^"]*"):/, '$1 failed:'],
  [/^undo of (step "[^"]*"):/, 'could not compensate $1:'],
  [/^it waits for an event: signal "reply:/i, 'waits for the reply to "'],
  [/^it waits for an event: /i, 'waits for '],
]

/** Removes from a stored reason the parts that the page shows elsewhere, such as the state and the id. */
export function headlineOf(reason: string): string {
  return capitalized(PHRASES.reduce((text, [phrase, shorter]) => text.replace(phrase, shorter), reason))
}
