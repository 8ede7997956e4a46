import { toPlainValue } from '../oracle/plain-value.ts'

/** Returns a text for a thrown value that is not an Error. */
export function thrownValueText(thrown: unknown): string {
  return typeof thrown === 'string' ? thrown : (JSON.stringify(toPlainValue(thrown)) ?? String(thrown))
}
