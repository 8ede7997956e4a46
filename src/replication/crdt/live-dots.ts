/**
 * The merge rule shared by the multi-value register, the observed-remove set, and replicated records.
 *
 * Suppose that replica A holds a value and replica B does not. Either B has not received the value yet, or B
 * has removed it. A union would restore removed values, and an intersection would lose new values.
 *
 * To distinguish the two cases, each write has a unique id, its *dot*. A state consists of a *context* (the
 * version vector of all dots that it has seen) and the *live* dots, whose values it still holds. A dot that
 * is in the context but not live was replaced or removed, so no tombstone is needed.
 *
 * Invariants: the context includes every live dot, and a dot is never used for two writes.
 * @see Almeida, Shoker, Baquero 2018, Delta State Replicated Data Types, section 7 (causal delta states)
 */
import { isName } from '../../core/validation/arguments.ts'
import { malformedState, readTuples } from './decode.ts'
import { type Dot, includesDot, type VersionVector } from './version-vector.ts'

/** A value and the event that wrote it. */
interface Dotted<V> extends Dot {
  readonly value: V
}

/** The values that have not been replaced or removed, sorted by replica and count. Each dot occurs once. */
export type LiveDots<V> = readonly Dotted<V>[]

/** Merges the values of two states. A value is dropped if either state has replaced or removed it. */
export function mergeDots<V>(
  a: LiveDots<V>,
  aSeen: VersionVector,
  b: LiveDots<V>,
  bSeen: VersionVector,
): LiveDots<V> {
  const alive: Dotted<V>[] = []
  let i = 0
  let j = 0
  while (i < a.length || j < b.length) {
    const x = a[i]
    const y = b[j]
    const side = x === undefined ? 1 : y === undefined ? -1 : compareDots(x, y)
    if (side === 0) alive.push(x as Dotted<V>)
    else if (side < 0 && !includesDot(bSeen, x as Dot)) alive.push(x as Dotted<V>)
    else if (side > 0 && !includesDot(aSeen, y as Dot)) alive.push(y as Dotted<V>)
    if (side <= 0) i++
    if (side >= 0) j++
  }
  return alive
}

/** Removes the values that a writer has `seen`, and keeps the concurrent values. */
export function withoutDots<V>(alive: LiveDots<V>, seen: VersionVector): LiveDots<V> {
  return alive.filter((dot) => !includesDot(seen, dot))
}

export function withLiveDot<V>(alive: LiveDots<V>, dot: Dotted<V>): LiveDots<V> {
  return [...alive, dot].sort(compareDots)
}

export function encodeDots<V>(alive: LiveDots<V>): unknown[] {
  return alive.map(({ replica, count, value }) => [replica, count, value])
}

/** @throws PAYLOAD_INVALID unless the dots are sorted, unique and included in `seen` */
export function decodeDots<V>(
  subject: string,
  json: unknown,
  seen: VersionVector,
  path: string,
): LiveDots<V> {
  const dots: Dotted<V>[] = []
  for (const [i, [replica, count, value]] of readTuples(subject, json, 3, path).entries()) {
    const nameCheck = isName('replica', replica)
    if (nameCheck !== true) throw malformedState(subject, `${path}[${i}][0]`, nameCheck)
    if (!Number.isSafeInteger(count) || (count as number) < 1)
      throw malformedState(subject, `${path}[${i}][1]`, 'count must be a whole number from 1 to 2^53 - 1')
    const dot = { replica: replica as string, count: count as number, value: value as V }
    if (!includesDot(seen, dot))
      throw malformedState(subject, `${path}[${i}]`, 'the context does not include this dot')
    const last = dots.at(-1)
    if (last !== undefined && compareDots(last, dot) >= 0)
      throw malformedState(subject, `${path}[${i}]`, 'dots must be sorted and unique')
    dots.push(dot)
  }
  return dots
}

function compareDots(a: Dot, b: Dot): number {
  if (a.replica !== b.replica) return a.replica < b.replica ? -1 : 1
  return a.count - b.count
}
