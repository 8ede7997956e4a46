/**
 * For each key of a set, the ids (*dots*) of the writes that have not been removed. All keys share one
 * context (see live-dots.ts).
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import { isName } from '../../core/validation/arguments.ts'
import { malformedState, readPairs } from './decode.ts'
import { decodeDots, encodeDots, type LiveDots, mergeDots } from './live-dots.ts'
import type { VersionVector } from './version-vector.ts'

/** Every key has at least one dot. */
export type KeyedDots<V> = ReadonlyMap<string, LiveDots<V>>

const KEY_LENGTH_MAX = 1000

/** @throws PAYLOAD_INVALID unless the key is a string of 1 to 1,000 characters */
export function checkKey(subject: string, key: string): void {
  const nameCheck = isName('key', key, KEY_LENGTH_MAX)
  if (nameCheck !== true)
    throw new HoldfastError('PAYLOAD_INVALID', { subject, issues: [{ path: '$', message: nameCheck }] })
}

export function withoutKey<V>(keyed: KeyedDots<V>, key: string): KeyedDots<V> {
  const rest = new Map(keyed)
  rest.delete(key)
  return rest
}

export function mergeKeyedDots<V>(
  a: KeyedDots<V>,
  aSeen: VersionVector,
  b: KeyedDots<V>,
  bSeen: VersionVector,
): KeyedDots<V> {
  const merged = new Map<string, LiveDots<V>>()
  for (const key of new Set([...a.keys(), ...b.keys()])) {
    const alive = mergeDots(a.get(key) ?? [], aSeen, b.get(key) ?? [], bSeen)
    if (alive.length > 0) merged.set(key, alive)
  }
  return merged
}

export function encodeKeyedDots<V>(keyed: KeyedDots<V>): unknown[] {
  return [...keyed].sort(([a], [b]) => (a < b ? -1 : 1)).map(([key, alive]) => [key, encodeDots(alive)])
}

/** @throws PAYLOAD_INVALID */
export function decodeKeyedDots<V>(
  subject: string,
  json: unknown,
  seen: VersionVector,
  listPath: string,
): KeyedDots<V> {
  const keyed = new Map<string, LiveDots<V>>()
  for (const [i, [key, dots]] of readPairs(subject, json, listPath).entries()) {
    const path = `${listPath}[${i}]`
    const nameCheck = isName('key', key, KEY_LENGTH_MAX)
    if (nameCheck !== true) throw malformedState(subject, path, nameCheck)
    if (keyed.has(key as string)) throw malformedState(subject, path, 'duplicate key')
    const alive = decodeDots<V>(subject, dots, seen, path)
    if (alive.length === 0) throw malformedState(subject, path, 'the key must have at least one dot')
    keyed.set(key as string, alive)
  }
  return keyed
}
